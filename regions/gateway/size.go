package gateway

import (
	"encoding/binary"
	"io"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/gateway/keyring"
	"github.com/rhumb-lb/rhumb/regions/internal/meter"
	"github.com/rhumb-lb/rhumb/regions/peek"
	"github.com/rhumb-lb/rhumb/regions/proxy/client"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
	"github.com/rhumb-lb/rhumb/regions/quota"
	"github.com/rhumb-lb/rhumb/regions/triton/inferencepb"
)

// sizeFields are the fields of a request that determine how many tokens it can use. Engines differ in which of
// several fields wins, so the largest value counts.
type sizeFields struct {
	samples int // choices for each prompt
	// maxTokens limits each choice, and maxOutput does so in the Responses API. They are 0 if absent.
	maxTokens, maxOutput int
	unlimited            bool // a limit has a value such as -1
	background           bool
	call                 quota.Size // of a gRPC request; see measureMessage
}

// maxSizeField bounds the value of a size field, so that products of them cannot overflow.
const maxSizeField = 1 << 24

// set records one field or parameter of a request.
func (f *sizeFields) set(key, value string) {
	switch strings.TrimPrefix(key, "sampling_param_") {
	case "n", "n_cmpl":
		f.samples = max(f.samples, sizeField(value))
	case "max_tokens", "max_completion_tokens", "n_predict", "request_output_len":
		f.maxTokens = max(f.maxTokens, sizeField(value))
		f.unlimited = f.unlimited || sizeField(value) == 0
	case "max_output_tokens":
		f.maxOutput = max(f.maxOutput, sizeField(value))
	case "background":
		f.background = f.background || peek.IsTrue(value)
	case "sampling_parameters": // a JSON object in a string, for Triton's vLLM backend
		nested := peek.Object{Triton: true, Scalar: func(key, value string) {
			if key != "sampling_parameters" {
				f.set(key, value)
			}
		}}
		_, _ = nested.Write([]byte(value)) // the pod rejects invalid JSON
	}
}

// limit returns the most tokens in each choice, or 0 if the request does not say.
func (f *sizeFields) limit() int64 {
	if f.unlimited {
		return 0
	}
	return int64(f.maxTokens)
}

// sizeField parses a count as leniently as engines do. It returns 0 if the value is not a positive number.
func sizeField(value string) int {
	if n, _ := strconv.ParseFloat(value, 64); n >= 1 {
		return int(min(n, maxSizeField))
	}
	return 0
}

// largePrompt is the size from which a prompt is searched for attachments. The search takes another
// pass over the body, and attachments in a smaller prompt distort an estimate only a little.
const largePrompt = 32 << 10

// measure records the size of a JSON request's text and the number of its choices.
func (v *requestState) measure(o *peek.Object, body *client.Body) {
	size := o.PromptSize + o.ContextSize
	if size >= largePrompt && !o.Triton && v.spilled.From == "" {
		var found meter.Attachments
		_, _ = body.WriteTo(&found) // after a read error the estimate is merely higher
		size = max(1, size-found.Excess)
	}
	v.rec.PromptBytes = size
	v.rec.Shape = meter.Shape{Prompts: min(o.Prompts, maxSizeField), Samples: v.size.samples}
}

// sizeOf returns the tokens that a request can use.
func (g *Gateway) sizeOf(v *requestState) quota.Size {
	s := quota.Size{Input: meter.Estimate(v.rec.PromptBytes), Choices: int64(v.rec.Shape.Choices()), Output: v.size.limit()}
	switch v.route.name {
	case routeEmbeddings, routeRerank:
		s.Choices = 0
	case routeResponses:
		s.Output = int64(v.size.maxOutput)
	case routeInfer:
		s = quota.Size{Input: meter.Estimate(v.promptBytes), Choices: 1}
	case callInfer, callStreamInfer:
		s = v.size.call
	}
	if tensors := v.route.name == routeInfer || v.route.frontend == regions.GRPC; tensors && !g.opts.Generates(v.route.model) {
		return quota.Size{}
	}
	return s
}

// limitsTokens reports whether a key, which may be nil, has a limit on tokens.
func limitsTokens(key *keyring.Key) bool {
	return key != nil && (key.Limits.TokensPerMinute > 0 || key.Limits.TokensPerDay > 0)
}

// measureMessage records the size of a gRPC request, which it decodes only if the key's limits need that.
// content includes the message's prefix.
func (v *requestState) measureMessage(content func() *io.SectionReader) {
	if v.size.call = (quota.Size{Choices: 1}); limitsTokens(v.key) {
		message := content()
		v.size.call = measureCall(message, message.Size()-messagePrefix).size
	}
}

// A gRPC request is measured by at most maxMeasuredFields that have maxMeasuredCall bytes in all. Fields above
// maxMeasuredField hold a prompt or an image, and not a setting.
const maxMeasuredFields, maxMeasuredCall, maxMeasuredField = 4096, 1 << 20, 64 << 10

// smallFields returns a message, without its prefix, in which the large fields are empty. They keep their
// place, since tensors and their contents are matched by position. ok is false if that is not possible.
func smallFields(message *io.SectionReader) (small []byte, ok bool) {
	at := int64(messagePrefix)
	buf := make([]byte, 2*binary.MaxVarintLen64)
	for range maxMeasuredFields {
		if at >= message.Size() || len(small) > maxMeasuredCall {
			return small, at == message.Size()
		}
		n, _ := message.ReadAt(buf, at) // a short read leaves an invalid field
		number, kind, tagSize := protowire.ConsumeTag(buf[:n])
		if tagSize < 0 {
			return nil, false
		}
		if kind != protowire.BytesType { // not a field of a request
			size := protowire.ConsumeFieldValue(number, kind, buf[tagSize:n])
			if at += int64(tagSize + size); size < 0 {
				return nil, false
			}
			continue
		}
		length, lengthSize := protowire.ConsumeVarint(buf[tagSize:n])
		if at += int64(tagSize + lengthSize); lengthSize < 0 || length > uint64(message.Size()-at) {
			return nil, false
		}
		var content []byte
		if length <= maxMeasuredField {
			content = make([]byte, length)
			if n, _ := message.ReadAt(content, at); n < len(content) {
				return nil, false
			}
		}
		small = protowire.AppendBytes(protowire.AppendTag(small, number, kind), content)
		at += int64(length)
	}
	return nil, false
}

// measuredCall describes a ModelInferRequest of a text model.
type measuredCall struct {
	size    quota.Size
	cancels bool // it only cancels another request
}

// measureCall describes a gRPC request of the given size. message is as much of it as is known, with its prefix.
func measureCall(message *io.SectionReader, size int64) measuredCall {
	var m inferencepb.ModelInferRequest
	if small, ok := smallFields(message); !ok || message.Size() != messagePrefix+size || proto.Unmarshal(small, &m) != nil {
		return measuredCall{size: quota.Size{Input: meter.Estimate(int(size)), Choices: 1}}
	}
	var f sizeFields
	for key, p := range m.GetParameters() {
		if n := p.GetInt64Param(); n != 0 {
			f.set(key, strconv.FormatInt(n, 10))
		} else {
			f.set(key, p.GetStringParam())
		}
	}
	for i, input := range m.GetInputs() {
		var raw []byte
		if all := m.GetRawInputContents(); i < len(all) {
			raw = all[i]
		}
		if input.GetName() != "text_input" {
			f.set(input.GetName(), firstElement(input, raw))
		}
	}
	return measuredCall{
		size:    quota.Size{Input: meter.Estimate(int(size)), Choices: int64(max(1, f.samples)), Output: f.limit()},
		cancels: size <= maxMeasuredCall && resume.IsCancellation(&m),
	}
}

// firstElement returns the first element of a tensor of strings or integers as text.
func firstElement(input *inferencepb.ModelInferRequest_InferInputTensor, raw []byte) string {
	switch c := input.GetContents(); {
	case len(c.GetBytesContents()) > 0:
		return string(c.GetBytesContents()[0])
	case len(c.GetIntContents()) > 0:
		return strconv.Itoa(int(c.GetIntContents()[0]))
	case len(c.GetUintContents()) > 0:
		return strconv.Itoa(int(c.GetUintContents()[0]))
	case len(raw) < 4:
		return ""
	case input.GetDatatype() == "BYTES": // a raw string starts with its length
		return string(raw[4:])
	default:
		return strconv.Itoa(int(int32(binary.LittleEndian.Uint32(raw))))
	}
}
