package spool

import (
	"bytes"
	"errors"
	"io"
	"os"
	"testing"
)

func filled(t *testing.T, threshold int64, content []byte) *Buffer {
	t.Helper()
	b := &Buffer{Threshold: threshold}
	if _, err := b.Write(content); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	return b
}

func TestWriteRange(t *testing.T) {
	content := bytes.Repeat([]byte("0123456789a"), 3*copySize/11)
	size := int64(len(content))
	for name, threshold := range map[string]int64{"memory": size, "file": 1} {
		b := filled(t, threshold, content)
		reader := b.Reader()
		b.Forget()
		for _, r := range [][2]int64{{0, 0}, {0, size}, {7, 9}, {3, copySize + 3}, {size - copySize - 1, size}} {
			var got bytes.Buffer
			if err := WriteRange(&got, reader, r[0], r[1]); err != nil || !bytes.Equal(got.Bytes(), content[r[0]:r[1]]) {
				t.Errorf("%s, %v: wrote %d bytes: %v", name, r, got.Len(), err)
			}
		}
		if err := WriteRange(io.Discard, reader, 0, size+1); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("%s, beyond the end: %v", name, err)
		}
		b.Close()
		_, readErr := reader.ReadAt(make([]byte, 1), 0)
		if err := WriteRange(io.Discard, reader, 0, 1); !errors.Is(err, os.ErrClosed) || !errors.Is(readErr, os.ErrClosed) {
			t.Errorf("%s, after Close: %v and %v", name, err, readErr)
		}
	}
}

type writerFunc func(p []byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// TestMemoryIsReusedAfterTheLastWrite closes a buffer while its content is being sent.
func TestMemoryIsReusedAfterTheLastWrite(t *testing.T) {
	b := filled(t, 100, []byte("prompt"))
	memory, reader := b.block, b.Reader()
	_ = b.Reader()
	b.Forget()
	err := WriteRange(writerFunc(func(p []byte) (int, error) {
		if b.Close(); memory.users.Load() != 1 {
			t.Errorf("the memory has %d users during the write, want 1", memory.users.Load())
		}
		return len(p), nil
	}), reader, 0, 6)
	if err != nil || memory.users.Load() != 0 {
		t.Errorf("the memory has %d users after the write, want 0: %v", memory.users.Load(), err)
	}
}
