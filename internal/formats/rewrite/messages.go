package rewrite

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/rhumb-lb/rhumb/internal/formats/peek"
)

const (
	errNameNotFirst = peek.BodyError("a gRPC message for a routed model name must start with its model_name field")
	errTooLong      = peek.BodyError("a gRPC message is too long")
	errLongStart    = peek.BodyError("the id and parameters of a gRPC message must take at most 1 MiB")
	errTruncated    = peek.BodyError("the gRPC call ended in the middle of a message")
)

// prefixSize is the length of a gRPC message header: a compression flag and a four-byte length.
const prefixSize = 5

// maxStart is the most bytes of a message that are held for an edit.
const maxStart = 1 << 20

// Messages returns a reader of the uncompressed gRPC messages in from, with the model name old replaced
// by model. If version is not empty, it becomes the model version of the messages that name none.
//
// A message's length precedes its content, so the name can be replaced without buffering only if it is
// the first field. Protobuf libraries write fields in numerical order, which puts it there. Any other
// message is an error, because passing it on would let it reach a model that the route does not name.
func Messages(from io.Reader, old, model, version string) io.Reader {
	oldField := appendField(nil, 1, old)
	fields := appendField(nil, 1, model)
	if version != "" {
		fields = appendField(fields, 2, version) // the client's own version comes later and so overrides this
	}
	return &messages{from: from, edit: func(start *messageStart) ([]byte, error) {
		if err := start.read(min(start.left, int64(len(oldField)))); err != nil {
			return nil, err
		}
		if !bytes.Equal(start.bytes, oldField) {
			return nil, errNameNotFirst
		}
		return fields, nil
	}}
}

// LeadingFields returns a reader of the uncompressed ModelInferRequests in from, in each of which edit has replaced the
// fields before the tensors. Those may take 1 MiB. edit also gets the tag of the next field.
func LeadingFields(from io.Reader, edit func(start []byte) []byte) io.Reader {
	return &messages{from: from, edit: func(start *messageStart) ([]byte, error) {
		for start.left > 0 {
			tag, err := binary.ReadUvarint(start)
			if err != nil {
				return nil, err
			}
			if !peek.IsLeading(protowire.DecodeTag(tag)) {
				break
			}
			size, err := binary.ReadUvarint(start)
			if err == nil {
				err = start.read(int64(min(size, math.MaxUint32)))
			}
			if err != nil {
				return nil, err
			}
		}
		return edit(start.bytes), nil
	}}
}

func appendField(b []byte, number protowire.Number, value string) []byte {
	return protowire.AppendString(protowire.AppendTag(b, number, protowire.BytesType), value)
}

// messageStart holds the bytes of a message that have been read for an edit.
type messageStart struct {
	from  io.Reader
	bytes []byte
	left  int64 // unread bytes of the message
}

func (s *messageStart) read(n int64) error {
	have := len(s.bytes)
	switch {
	case n > s.left:
		return errTruncated
	case int64(have)+n > maxStart:
		return errLongStart
	}
	s.bytes, s.left = append(s.bytes, make([]byte, n)...), s.left-n
	_, err := io.ReadFull(s.from, s.bytes[have:])
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errTruncated
	}
	return err
}

// ReadByte implements [io.ByteReader].
func (s *messageStart) ReadByte() (byte, error) {
	if err := s.read(1); err != nil {
		return 0, err
	}
	return s.bytes[len(s.bytes)-1], nil
}

type messages struct {
	from io.Reader
	edit func(start *messageStart) ([]byte, error) // returns what replaces the bytes that it has read
	head []byte                                    // the unread part of the rewritten start of the current message
	left int64                                     // unread bytes of the current message after head
}

func (m *messages) Read(p []byte) (int, error) {
	if len(m.head) == 0 && m.left == 0 {
		if err := m.next(); err != nil {
			return 0, err
		}
	}
	if len(m.head) > 0 {
		n := copy(p, m.head)
		if m.head = m.head[n:]; len(m.head) == 0 {
			m.head = nil // a stream may now be idle for long
		}
		return n, nil
	}
	n, err := m.from.Read(p[:min(int64(len(p)), m.left)])
	m.left -= int64(n)
	return n, err
}

// next reads and edits the start of the next message. It returns io.EOF after the last message.
func (m *messages) next() error {
	var prefix [prefixSize]byte
	if _, err := io.ReadFull(m.from, prefix[:]); errors.Is(err, io.ErrUnexpectedEOF) {
		return errTruncated
	} else if err != nil {
		return err
	}
	start := messageStart{from: m.from, bytes: make([]byte, 0, 128), left: int64(binary.BigEndian.Uint32(prefix[1:]))}
	edited, err := m.edit(&start)
	if err != nil {
		return err
	}
	rest := start.left
	if rest+int64(len(edited)) > math.MaxUint32 {
		return errTooLong
	}
	binary.BigEndian.PutUint32(prefix[1:], uint32(rest)+uint32(len(edited)))
	m.head = slices.Concat(prefix[:], edited)
	m.left = rest
	return nil
}
