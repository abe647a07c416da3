package tensors

import (
	"bytes"
	"regexp"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/regions/engines/modelconfig"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// Echo is the copy of the prompt with which a response begins. The zero value means that there is none.
type Echo struct {
	size    int  // in bytes
	escapes int  // the bytes that JSON adds
	counted bool // the engine's count of output tokens includes it
	unknown bool // the request was not read, so that count may include one
}

// specialToken matches the usual marks of chat templates. TensorRT-LLM decodes the prompt's tokens without them.
var specialToken = regexp.MustCompile(`<\|\w+\|>|</?s>|<(?:bos|eos|(?:start|end)_of_turn)>`)

// Echo returns the echo that a request gets from a model. omitsPrompt is the model's default.
func (v Values) Echo(family modelconfig.Family, omitsPrompt bool) Echo {
	if v.isEmpty() {
		return Echo{unknown: family != modelconfig.VLLM}
	}
	streams, excludes := v.tensors[streamID], v.tensors[excludeID]
	if family == modelconfig.LLMAPI {
		streams, excludes = v.tensors[streamInAPIID], v.tensors[excludeInAPIID]
	}
	if excludes.elements > 0 {
		omitsPrompt = excludes.mayBeTrue
	}
	if omitsPrompt || streams.mayBeTrue {
		return Echo{}
	}
	e := Echo{counted: family != modelconfig.VLLM}
	for _, prompt := range v.prompts {
		if e.counted {
			prompt = specialToken.ReplaceAllLiteral(prompt, nil)
		}
		e.size += len(prompt)
		for _, escaped := range []byte("\"\\\n\r\t") {
			e.escapes += bytes.Count(prompt, []byte{escaped})
		}
	}
	return e
}

// Escaped returns the echo for output that was measured as JSON.
func (e Echo) Escaped() Echo {
	e.size, e.escapes = e.size+e.escapes, 0
	return e
}

// Deduct returns a response's tokens without the echo. Output that is too short to contain the echo stays as it is.
// t.Input must be the engine's count, or 0.
func (e Echo) Deduct(t usage.Tokens) usage.Tokens {
	switch estimate := meter.Estimate(e.size); {
	case e.unknown && t.Output > 0:
		t.Estimated = true
	case e.size == 0, t.Output == 0, !t.Estimated && !e.counted:
	case !t.Estimated && t.Input > 0:
		if t.Output >= t.Input {
			t.Output -= t.Input
		}
	case t.Output >= estimate-estimate/10: // a tokenizer may normalize the text
		t.Output, t.Estimated = max(1, t.Output-estimate), true
	}
	return t
}
