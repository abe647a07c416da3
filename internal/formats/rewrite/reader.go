package rewrite

import (
	"bytes"
	"encoding/binary"
	"io"
	"math"
)

// stepSize is the most that a stepReader takes from its source at once.
const stepSize = 32 << 10

// stepReader reads what repeated calls of step write to out, until one returns an error.
type stepReader struct {
	step func() error
	out  bytes.Buffer
	err  error
}

func (r *stepReader) Read(p []byte) (int, error) {
	for r.out.Len() == 0 && r.err == nil {
		r.err = r.step()
	}
	if r.out.Len() == 0 {
		return 0, r.err
	}
	return r.out.Read(p)
}

// JSONReader returns a reader of a whole JSON body with the edits applied.
func JSONReader(from io.Reader, edits ...Edit) io.Reader {
	r := new(stepReader)
	editor := &JSON{To: &r.out, Edits: edits}
	r.step = func() error {
		_, err := io.CopyN(editor, from, stepSize)
		return err
	}
	return r
}

// MessagesFor returns a reader of the uncompressed gRPC messages in from, all of which then name the given model. It
// appends the field, whose last value counts, so unlike [Messages] it refuses nothing. A truncated message stays so.
func MessagesFor(from io.Reader, model string) io.Reader {
	r, field := new(stepReader), appendField(nil, 1, model)
	var left int64 // of the current message
	r.step = func() error {
		if left == 0 {
			if _, err := io.CopyN(&r.out, from, prefixSize); err != nil {
				return err
			}
			length := r.out.Bytes()[1:]
			left = int64(binary.BigEndian.Uint32(length))
			binary.BigEndian.PutUint32(length, uint32(min(left+int64(len(field)), math.MaxUint32)))
		}
		n, err := io.CopyN(&r.out, from, min(left, stepSize))
		if left -= n; left == 0 {
			r.out.Write(field)
		}
		return err
	}
	return r
}
