package gateway

import (
	"encoding/binary"
	"io"
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/gateway/fields"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// measureMessage records the fields of a gRPC request, which it decodes only if the key's limits or models need that.
// content includes the message's prefix.
func (inbound *requestState) measureMessage(content func() *io.SectionReader, size int64) {
	inbound.promptBytes = int(messagePrefix + size)
	if needed := limitsTokens(inbound.key) || listsModels(inbound.key); needed && !inbound.route.takesNoSlot() {
		readCall(&inbound.fields, content(), size)
	}
}

// readCall records the fields of a ModelInferRequest of the given size in f, and reports whether it only cancels
// another request. message is as much of it as is known, with its prefix.
func readCall(f *fields.Request, message *io.SectionReader, size int64) (cancels bool) {
	call := decodeCall(f, message, size)
	return size <= maxMeasuredCall && resume.IsCancellation(call)
}

// decodeCall is like readCall, but returns the request's small fields, or nil if they cannot be read.
func decodeCall(f *fields.Request, message *io.SectionReader, size int64) *inferencepb.ModelInferRequest {
	var m inferencepb.ModelInferRequest
	small, ok := smallFields(io.NewSectionReader(message, messagePrefix, size), inputsField)
	if !ok || message.Size() != messagePrefix+size || proto.Unmarshal(small, &m) != nil {
		f.Incomplete = true
		return nil
	}
	_, f.Incomplete = m.GetParameters()[""] // a large parameter has lost its name
	for key, p := range m.GetParameters() {
		if n := p.GetInt64Param(); n != 0 {
			f.SetInput(key, strconv.FormatInt(n, 10))
		} else {
			f.SetInput(key, p.GetStringParam())
		}
	}
	for i, input := range m.GetInputs() {
		var raw []byte
		if all := m.GetRawInputContents(); i < len(all) {
			raw = all[i]
		}
		if input.GetName() != textInput {
			f.SetInput(input.GetName(), firstElement(input, raw))
		}
	}
	return &m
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
	case len(c.GetUint64Contents()) > 0:
		return strconv.FormatUint(c.GetUint64Contents()[0], 10)
	case len(raw) < 4:
		return ""
	case input.GetDatatype() == "BYTES":
		return string(raw[rawLengthSize:])
	default:
		return strconv.Itoa(int(int32(binary.LittleEndian.Uint32(raw))))
	}
}
