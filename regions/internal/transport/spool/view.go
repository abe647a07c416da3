package spool

import (
	"bytes"
	"io"
	"os"
	"sync"
)

// view reads content in memory until its buffer is closed. Reads then fail, as those of a file do, so the memory
// can be reused without waiting for the readers to finish.
type view struct {
	mu    sync.Mutex // guards the following
	block *block     // nil after close
	data  []byte
}

// hold returns the content and its block, which the caller must release.
func (v *view) hold() ([]byte, *block, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.block == nil {
		return nil, nil, os.ErrClosed
	}
	v.block.retain()
	return v.data, v.block, nil
}

func (v *view) ReadAt(p []byte, offset int64) (int, error) {
	data, held, err := v.hold()
	if err != nil {
		return 0, err
	}
	defer held.release()
	return bytes.NewReader(data).ReadAt(p, offset)
}

// close accepts a nil view.
func (v *view) close() {
	if v == nil {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.block.release()
	v.block, v.data = nil, nil
}

// copySize is how much of a file is read at once. It fits the CPU's cache, and makes the system calls negligible.
const copySize = 128 << 10

// WriteRange writes the bytes of content from start up to end to w. It does not copy them if content is the
// [Buffer.Reader] of a buffer in memory.
func WriteRange(w io.Writer, content *io.SectionReader, start, end int64) error {
	if end > content.Size() {
		return io.ErrUnexpectedEOF
	}
	outer, offset, _ := content.Outer()
	if v, ok := outer.(*view); ok {
		data, held, err := v.hold()
		if err != nil {
			return err
		}
		defer held.release()
		_, err = w.Write(data[offset+start : offset+end])
		return err
	}
	scratch := newBlock(int(min(end-start, copySize)))
	defer scratch.release()
	for start < end {
		part := scratch.bytes[:min(end-start, copySize)]
		if n, err := content.ReadAt(part, start); n < len(part) {
			return err
		}
		if _, err := w.Write(part); err != nil {
			return err
		}
		start += int64(len(part))
	}
	return nil
}
