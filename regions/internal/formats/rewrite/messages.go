package rewrite

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/rhumb-lb/rhumb/regions/peek"
)

const (
	errNameNotFirst = peek.BodyError("a gRPC message for a routed model name must start with its model_name field")
	errTruncated    = peek.BodyError("the gRPC call ended in the middle of a message")
)

// prefixSize is the length of a gRPC message header: a compression flag and a four-byte length.
const prefixSize = 5

// Messages returns a reader of the uncompressed gRPC messages in from, with the model name old replaced
// by model. If version is not empty, it becomes the model version of the messages that name none.
//
// A message's length precedes its content, so the name can be replaced without buffering only if it is
// the first field. Protobuf libraries write fields in numerical order, which puts it there. Any other
// message is an error, because passing it on would let it reach a model that the route does not name.
func Messages(from io.Reader, old, model, version string) io.Reader {
	m := &messages{from: from, old: appendField(nil, 1, old), fields: appendField(nil, 1, model)}
	if version != "" {
		m.fields = appendField(m.fields, 2, version) // the client's own version comes later and so overrides this
	}
	return m
}

func appendField(b []byte, number protowire.Number, value string) []byte {
	return protowire.AppendString(protowire.AppendTag(b, number, protowire.BytesType), value)
}

type messages struct {
	from        io.Reader
	old, fields []byte // the encoded field to remove, and the encoded fields to insert
	head        []byte // the unread part of the rewritten start of the current message
	left        int64  // unread bytes of the current message after head
}

func (m *messages) Read(p []byte) (int, error) {
	if len(m.head) == 0 && m.left == 0 {
		if err := m.next(); err != nil {
			return 0, err
		}
	}
	if len(m.head) > 0 {
		n := copy(p, m.head)
		m.head = m.head[n:]
		return n, nil
	}
	n, err := m.from.Read(p[:min(int64(len(p)), m.left)])
	m.left -= int64(n)
	return n, err
}

// next reads the header and the model name of the next message. It returns io.EOF after the last message.
func (m *messages) next() error {
	head := make([]byte, prefixSize+len(m.old))
	if _, err := io.ReadFull(m.from, head[:prefixSize]); errors.Is(err, io.ErrUnexpectedEOF) {
		return errTruncated
	} else if err != nil {
		return err
	}
	rest := int64(binary.BigEndian.Uint32(head[1:])) - int64(len(m.old))
	if rest < 0 || rest+int64(len(m.fields)) > math.MaxUint32 {
		return errNameNotFirst
	}
	switch _, err := io.ReadFull(m.from, head[prefixSize:]); {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return errTruncated
	case err != nil:
		return err
	case !bytes.Equal(head[prefixSize:], m.old):
		return errNameNotFirst
	}
	binary.BigEndian.PutUint32(head[1:], uint32(rest)+uint32(len(m.fields)))
	m.head, m.left = slices.Concat(head[:prefixSize], m.fields), rest
	return nil
}
