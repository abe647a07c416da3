package rewrite

import (
	"bytes"
	"encoding/binary"
	"io"
	"testing"
	"testing/iotest"
)

func FuzzMessagesFor(f *testing.F) {
	f.Add([]byte{})
	f.Add(appendField(nil, 1, "served"))
	f.Add(make([]byte, stepSize+1))
	framed := func(message []byte) []byte {
		return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message))), message...)
	}
	f.Fuzz(func(t *testing.T, message []byte) {
		in, want := bytes.Repeat(framed(message), 2), bytes.Repeat(framed(appendField(bytes.Clone(message), 1, "own")), 2)
		if err := iotest.TestReader(MessagesFor(iotest.HalfReader(bytes.NewReader(in)), "own"), want); err != nil {
			t.Error(err)
		}
		if out, err := io.ReadAll(MessagesFor(bytes.NewReader(message), "own")); err != nil || len(out) < len(message) {
			t.Errorf("%d bytes without frames became %d: %v", len(message), len(out), err)
		}
	})
}
