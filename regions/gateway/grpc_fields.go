package gateway

import (
	"encoding/binary"
	"io"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/regions/gateway/internal/fields"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
	"github.com/rhumb-lb/rhumb/regions/triton/inferencepb"
)

// measureMessage records the fields of a gRPC request, which it decodes only if the key's limits or models need that.
// content includes the message's prefix.
func (inbound *requestState) measureMessage(content func() *io.SectionReader, size int64) {
	inbound.promptBytes = int(messagePrefix + size)
	if needed := limitsTokens(inbound.key) || listsModels(inbound.key); needed && !inbound.route.takesNoSlot() {
		readCall(&inbound.fields, content(), size)
	}
}

// A gRPC request is measured by at most maxMeasuredFields that have maxMeasuredCall bytes in all. Fields above
// maxMeasuredField hold a prompt or an image, and not a setting.
const maxMeasuredFields, maxMeasuredCall, maxMeasuredField = 4096, 1 << 20, 64 << 10

// smallFields returns a message in which the large fields are empty. They keep their place, since tensors and their
// contents are matched by position. A field with the number inner keeps its own small fields, such as a tensor's name.
// ok is false if the message cannot be reduced in this way.
func smallFields(message *io.SectionReader, inner protowire.Number) (small []byte, ok bool) {
	var at int64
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
			at += int64(tagSize + size)
			if size < 0 {
				return nil, false
			}
			continue
		}
		length, lengthSize := protowire.ConsumeVarint(buf[tagSize:n])
		at += int64(tagSize + lengthSize)
		if lengthSize < 0 || length > uint64(message.Size()-at) {
			return nil, false
		}
		var content []byte
		if length <= maxMeasuredField {
			content = make([]byte, length)
			if n, _ := message.ReadAt(content, at); n < len(content) {
				return nil, false
			}
		} else if number == inner {
			content, ok = smallFields(io.NewSectionReader(message, at, int64(length)), 0)
			if !ok {
				return nil, false
			}
		}
		small = protowire.AppendBytes(protowire.AppendTag(small, number, kind), content)
		at += int64(length)
	}
	return nil, false
}

// readCall records the fields of a ModelInferRequest of the given size in f, and reports whether it only cancels
// another request. message is as much of it as is known, with its prefix.
func readCall(f *fields.Request, message *io.SectionReader, size int64) (cancels bool) {
	const inputs = 5
	var m inferencepb.ModelInferRequest
	small, ok := smallFields(io.NewSectionReader(message, messagePrefix, size), inputs)
	if !ok || message.Size() != messagePrefix+size || proto.Unmarshal(small, &m) != nil {
		f.Incomplete = true
		return false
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
		if input.GetName() != "text_input" {
			f.SetInput(input.GetName(), firstElement(input, raw))
		}
	}
	return size <= maxMeasuredCall && resume.IsCancellation(&m)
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
