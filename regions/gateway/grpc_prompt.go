package gateway

import (
	"bytes"
	"io"
	"net/http"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/transport/spool"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/gateway/fields"
	"github.com/rhumb-lb/rhumb/regions/gateway/tenant"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// The inputs that hold a prompt. Encoders take tokenInput too, but only TensorRT-LLM's engine takes outputLengthInput.
const (
	textInput         = "text_input"
	tokenInput        = "input_ids"
	outputLengthInput = "request_output_len"
)

// rawLengthSize is the size of the length with which a string begins in a tensor's raw contents.
const rawLengthSize = 4

// hashCall hashes the prompt of a unary call to an LLM, or of the first message of a stream. The model must be resolved.
func (g *Gateway) hashCall(inbound *requestState, r *http.Request) {
	if inbound.route.name != callInfer && inbound.route.name != callStreamInfer {
		return
	}
	isLLM := inbound.state.generatesTokens || g.opts.Generates(inbound.route.model)
	if !isLLM || !g.hashesPromptsOf(inbound.route.model) {
		return
	}
	if inbound.stream == nil {
		inbound.blocks = hashMessage(g.storedBody(r).Content(), inbound.fields.Caches)
		return
	}
	inbound.blocks = hashMessage(inbound.stream.firstMessage, inbound.fields.Caches)
	inbound.rec.SetPrompt = func(req *core.Request, later []byte) {
		blocks := hashMessage(io.NewSectionReader(bytes.NewReader(later), 0, int64(len(later))), inbound.fields.Caches)
		g.setPrompt(req, inbound, len(later), blocks)
	}
}

// hashMessage returns the hashes of the prompt in a ModelInferRequest, which includes its prefix. It returns nil for a
// request that no cache should place.
func hashMessage(message *io.SectionReader, caches tenant.Secret) []uint64 {
	size := max(0, message.Size()-messagePrefix)
	settings := fields.Request{Triton: true, Caches: caches}
	call := decodeCall(&settings, message, size)
	if isInSequence(call) || resume.IsCancellation(call) {
		return nil
	}
	prompt := findPrompt(call, io.NewSectionReader(message, messagePrefix, size))
	// The size of the message stands for that of the prompt, so an image would seem to fill a cache.
	if prompt == nil || size-prompt.Size() > maxMeasuredField {
		return nil
	}
	var hasher prefix.Hasher
	_ = spool.WriteRange(&hasher, prompt, 0, prompt.Size()) // a body that cannot be read is not sent either
	return partition(hasher.Blocks(), &settings)
}

func isInSequence(call *inferencepb.ModelInferRequest) bool {
	id := call.GetParameters()[tenant.SequenceParameter]
	return id.GetInt64Param() != 0 || id.GetUint64Param() != 0 || id.GetStringParam() != ""
}

// findPrompt returns the bytes of a request's text or tokens, or nil unless the request has a single prompt. call holds
// the small fields of message.
func findPrompt(call *inferencepb.ModelInferRequest, message *io.SectionReader) *io.SectionReader {
	for index, input := range call.GetInputs() {
		shape := input.GetShape()
		switch name := input.GetName(); {
		case name == textInput && hasOneElement(shape):
			return findContents(message, index, rawLengthSize, bytesContentsField)
		case name == tokenInput && len(shape) > 0 && hasOneElement(shape[:len(shape)-1]):
			return findContents(message, index, 0, int32ContentsField)
		}
	}
	return nil
}

func hasOneElement(shape []int64) bool {
	return !slices.ContainsFunc(shape, func(length int64) bool { return length != 1 })
}

// findContents returns the raw contents of the input at index, from rawOffset on, or else its typed contents.
func findContents(message *io.SectionReader, index int, rawOffset int64, typedField protowire.Number) *io.SectionReader {
	if raw := findField(message, rawContentsField, index); raw.Size() > rawOffset {
		return io.NewSectionReader(raw, rawOffset, raw.Size()-rawOffset)
	}
	input := findField(message, inputsField, index)
	return findField(findField(input, typedContentsField, 0), typedField, 0)
}
