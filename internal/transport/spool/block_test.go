package spool

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

// TestReadersOutliveForget checks that memory is not given to another body while a reader needs it.
func TestReadersOutliveForget(t *testing.T) {
	const size = 1000
	store := func(c string) *Buffer {
		b := &Buffer{Threshold: size}
		_, _ = b.Write(bytes.Repeat([]byte(c), size))
		return b
	}
	for name, open := range map[string]func(*Buffer) io.Reader{
		"Open":   func(b *Buffer) io.Reader { return b.Open() },
		"Reader": func(b *Buffer) io.Reader { return b.Reader() },
	} {
		b := store("a")
		finished, late := open(b), open(b)
		for range 2 { // a reader must release the memory only once
			_, _ = io.Copy(io.Discard, finished)
			b.Forget()
		}
		store("b")
		if got, _ := io.ReadAll(late); string(got) != strings.Repeat("a", size) {
			t.Errorf("%s: read %.20q", name, got)
		}
	}
}

func TestFillGrowsWithTheInput(t *testing.T) {
	for _, sent := range []int{0, 100, 20_000, 1 << 20} {
		b, content := &Buffer{Threshold: 1 << 20}, strings.Repeat("0123456789", 1<<17)[:sent]
		err := b.Fill(iotest.HalfReader(strings.NewReader(content)), 1<<20)
		if string(b.Bytes()) != content || b.Size() != int64(sent) || errors.Is(err, io.EOF) != (sent < 1<<20) {
			t.Errorf("stored %d of %d bytes: %v", b.Size(), sent, err)
		}
		if held := cap(b.Bytes()); held > max(16<<10, 8*sent) {
			t.Errorf("%d bytes hold %d bytes of memory", sent, held)
		}
	}
}
