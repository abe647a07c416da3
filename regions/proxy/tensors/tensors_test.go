package tensors

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/regions/engines/modelconfig"
)

func TestEchoIsDeducted(t *testing.T) {
	prompt := `{"text_input":"<|begin_of_text|>` + strings.Repeat(" sea", 100) + `"`
	counted, estimated := usage.Tokens{Input: 101, Output: 151}, usage.Tokens{Output: 150, Estimated: true}
	for name, c := range map[string]struct {
		family modelconfig.Family
		omits  bool
		rest   string
		from   usage.Tokens
		want   int64
	}{
		"counted":            {modelconfig.TRTLLM, false, `}`, counted, 50},
		"estimated":          {modelconfig.LLMAPI, false, `}`, estimated, 50},
		"vLLM's count":       {modelconfig.VLLM, false, `}`, counted, 151},
		"streamed":           {modelconfig.TRTLLM, false, `,"stream":true}`, counted, 151},
		"excluded":           {modelconfig.TRTLLM, false, `,"parameters":{"exclude_input_in_output":[true]}}`, counted, 151},
		"omitted by default": {modelconfig.TRTLLM, true, `}`, counted, 151},
		"asked for":          {modelconfig.TRTLLM, true, `,"exclude_input_in_output":false}`, counted, 50},
		"another's flag":     {modelconfig.TRTLLM, true, `,"sampling_param_exclude_input_from_output":false}`, counted, 151},
		"too short":          {modelconfig.TRTLLM, false, `}`, usage.Tokens{Output: 50, Estimated: true}, 50},
	} {
		if got := FromGenerate([]byte(prompt+c.rest)).Echo(c.family, c.omits).Deduct(c.from); got.Output != c.want {
			t.Errorf("%s: got %+v, want %d", name, got, c.want)
		}
	}
}

func TestOnlyAddedCountsAreHidden(t *testing.T) {
	added := FromGenerate([]byte(`{"text_input":"","return_num_input_tokens":true}`)).MissingCounts()
	const start, end = `{"model_name":"m","num_input_tokens":2`, `,"text_output":",\"num_output_tokens\":1"}`
	if got := added.HideInGenerate([]byte(start + `,"num_output_tokens":3` + end)); string(got) != start+end {
		t.Errorf("got %s", got)
	}
	const (
		count = `{"outputs":[{"name":"num_output_tokens","datatype":"INT32","parameters":{"binary_data_size":4}},`
		text  = `{"name":"text_output","datatype":"BYTES","parameters":{"binary_data_size":5}}]}`
		data  = "\x01\x00\x00\x00a"
	)
	body := []byte(count + text + "\x07\x00\x00\x00" + data)
	if size, _, output := FromInfer(body, len(count+text), "outputs").Output(); size != 1 || output != 7 {
		t.Errorf("read %d bytes and %d tokens", size, output)
	}
	if got, n := added.HideInInfer(body, len(count+text)); string(got[:n]) != `{"outputs":[`+text || string(got[n:]) != data {
		t.Errorf("got %q, %d", got, n)
	}
}

func FuzzBodies(f *testing.F) {
	f.Add([]byte(`{"text_input":"a","parameters":{"stream":false}} `), 0)
	f.Add([]byte(`{"inputs": [{"name":"text_input","shape":[1],"data":["a"]}] ,"outputs":[{"name":"num_input_tokens"}]}`), 0)
	f.Fuzz(func(t *testing.T, body []byte, jsonSize int) {
		if missing := FromGenerate(body).MissingCounts(); missing != nil {
			if asking := missing.AskGenerate(body); !json.Valid(asking) || FromGenerate(asking).MissingCounts() != nil {
				t.Errorf("got %q", asking)
			}
		}
		if missing := FromInfer(body, jsonSize, "inputs").MissingCounts(); missing != nil {
			if asking, n := missing.AskInfer(body, jsonSize); !json.Valid(asking[:n]) {
				t.Errorf("got %q", asking)
			}
		}
		if hidden, _ := (Counts{inputCount}).HideInInfer(body, jsonSize); len(hidden) > len(body) {
			t.Errorf("got %q", hidden)
		}
		var v Values
		tensor{&v, outputID}.addRaw("BYTES", body)
		if v.tensors[outputID].elements > len(body)/4 {
			t.Error("an element has no length")
		}
	})
}
