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

// Parts reads the bytes of Content from Start up to End. It does not copy them if Content is the [Buffer.Reader] of a
// buffer in memory. Call Close when done.
type Parts struct {
	Content    *io.SectionReader
	Start, End int64
	held       *block
}

// Next returns the next part, which is valid until the next call of a method. It returns io.EOF after the last one.
func (p *Parts) Next() (part []byte, err error) {
	switch {
	case p.End > p.Content.Size():
		return nil, io.ErrUnexpectedEOF
	case p.Start >= p.End:
		return nil, io.EOF
	}
	outer, offset, _ := p.Content.Outer()
	if v, ok := outer.(*view); ok {
		if part, p.held, err = v.hold(); err != nil {
			return nil, err
		}
		part, p.Start = part[offset+p.Start:offset+p.End], p.End
		return part, nil
	}
	size := min(p.End-p.Start, copySize)
	if p.held == nil {
		p.held = newBlock(int(size))
	}
	part = p.held.bytes[:size]
	if n, err := p.Content.ReadAt(part, p.Start); n < len(part) {
		return nil, err
	}
	p.Start += size
	return part, nil
}

// Close releases the last part.
func (p *Parts) Close() { p.held.release() }

// WriteRange writes the [Parts] of content from start up to end to w.
func WriteRange(w io.Writer, content *io.SectionReader, start, end int64) error {
	parts := Parts{Content: content, Start: start, End: end}
	defer parts.Close()
	for parts.Start < end {
		part, err := parts.Next()
		if err != nil {
			return err
		}
		if _, err := w.Write(part); err != nil {
			return err
		}
	}
	return nil
}
