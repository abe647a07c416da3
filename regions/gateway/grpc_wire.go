package gateway

import (
	"encoding/binary"
	"io"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/rhumb-lb/rhumb/internal/formats/peek"
)

// Field numbers in a ModelInferRequest, in its input tensors, and in their typed contents.
const (
	inputsField      = peek.InputsField
	rawContentsField = 7

	typedContentsField = 5

	int32ContentsField = 2
	bytesContentsField = 8
)

// A gRPC request is measured by at most maxMeasuredFields that have maxMeasuredCall bytes in all. Fields above
// maxMeasuredField hold a prompt or an image, and not a setting.
const maxMeasuredFields, maxMeasuredCall, maxMeasuredField = 4096, 1 << 20, 64 << 10

// walkFields visits the length-delimited fields of a protobuf message until visit returns false. It reads none of their
// contents, and reports whether it has reached the end of the message.
func walkFields(message *io.SectionReader, visit func(number protowire.Number, content *io.SectionReader) bool) bool {
	var at int64
	buf := make([]byte, 2*binary.MaxVarintLen64)
	for range maxMeasuredFields {
		if at == message.Size() {
			return true
		}
		n, _ := message.ReadAt(buf, at) // a short read leaves an invalid field
		number, kind, tagSize := protowire.ConsumeTag(buf[:n])
		if tagSize < 0 {
			return false
		}
		if kind != protowire.BytesType {
			size := protowire.ConsumeFieldValue(number, kind, buf[tagSize:n])
			if size < 0 {
				return false
			}
			at += int64(tagSize + size)
			continue
		}
		length, lengthSize := protowire.ConsumeVarint(buf[tagSize:n])
		at += int64(tagSize + lengthSize)
		if lengthSize < 0 || length > uint64(message.Size()-at) {
			return false
		}
		if !visit(number, io.NewSectionReader(message, at, int64(length))) {
			return false
		}
		at += int64(length)
	}
	return false
}

// findField returns the content of a length-delimited field, which is empty if the field is missing. index selects
// an element of a repeated field.
func findField(message *io.SectionReader, wanted protowire.Number, index int) *io.SectionReader {
	found := io.NewSectionReader(message, 0, 0)
	walkFields(message, func(number protowire.Number, content *io.SectionReader) bool {
		if number == wanted {
			index--
		}
		if index < 0 {
			found = content
		}
		return index >= 0
	})
	return found
}

// smallFields returns a message in which the large fields are empty. They keep their place, since tensors and their
// contents are matched by position. A field with the number inner keeps its own small fields, such as a tensor's name.
// ok is false if the message cannot be reduced in this way.
func smallFields(message *io.SectionReader, inner protowire.Number) (small []byte, ok bool) {
	small = make([]byte, 0, min(message.Size(), maxMeasuredField))
	ok = walkFields(message, func(number protowire.Number, content *io.SectionReader) bool {
		if len(small) > maxMeasuredCall {
			return false
		}
		small = protowire.AppendTag(small, number, protowire.BytesType)
		switch size := int(content.Size()); {
		case size <= maxMeasuredField:
			small = protowire.AppendVarint(small, uint64(size))
			small = append(small, make([]byte, size)...)
			_, err := io.ReadFull(content, small[len(small)-size:])
			return err == nil
		case number == inner:
			kept, isReadable := smallFields(content, 0)
			small = protowire.AppendBytes(small, kept)
			return isReadable
		default:
			small = protowire.AppendBytes(small, nil)
			return true
		}
	})
	return small, ok
}
