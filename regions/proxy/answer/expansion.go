package answer

import (
	"io"

	"github.com/rhumb-lb/rhumb/internal/transport/spool"
)

// expansion reads an outline's text with the original values in the place of their placeholders.
type expansion struct {
	content *io.SectionReader
	pieces  []piece // that have not been read
}

// piece is a part of the text, followed by a range of the content.
type piece struct {
	text     []byte
	from, to int64
}

func (e *expansion) Read(p []byte) (int, error) {
	for ; len(e.pieces) > 0; e.pieces = e.pieces[1:] {
		switch next := &e.pieces[0]; {
		case len(next.text) > 0:
			n := copy(p, next.text)
			next.text = next.text[n:]
			return n, nil
		case next.from < next.to:
			part := p[:min(int64(len(p)), next.to-next.from)]
			n, err := e.content.ReadAt(part, next.from)
			if next.from += int64(n); n == len(part) {
				err = nil
			}
			return n, err
		}
	}
	return 0, io.EOF
}

// WriteTo writes the values from where they are stored, without a copy if that is in memory.
func (e *expansion) WriteTo(w io.Writer) (written int64, err error) {
	for ; len(e.pieces) > 0; e.pieces = e.pieces[1:] {
		next := e.pieces[0]
		n, err := w.Write(next.text)
		if written += int64(n); err == nil && next.from < next.to {
			err = spool.WriteRange(w, e.content, next.from, next.to)
		}
		if err != nil {
			return written, err
		}
		written += next.to - next.from
	}
	return written, nil
}
