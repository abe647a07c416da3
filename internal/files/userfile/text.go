package userfile

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

var errNUL = fmt.Errorf("%w: it contains NUL bytes; unpack it if it is compressed, or save it as UTF-8 text", ErrNotText)

// Text normalizes the contents of a text file. It removes a leading byte order mark, converts the
// text to UTF-8 if the mark is that of UTF-16, and replaces "\r\n" and "\r" with "\n". Bytes that
// are not valid UTF-8 are kept. The error wraps [ErrNotText]. Its text starts with "is not a text
// file", so that callers can put a file name before it.
func Text(data []byte) ([]byte, error) { return io.ReadAll(newTextReader(bytes.NewReader(data))) }

// newTextReader returns a reader that applies [Text] to r.
func newTextReader(r io.Reader) *bufio.Reader {
	return bufio.NewReader(transform.NewReader(r, transform.Chain(unicode.BOMOverride(transform.Nop), &lineEnds{})))
}

// lineEnds is a transformer that converts line ends to "\n" and rejects NUL bytes.
type lineEnds struct{ afterCR bool }

// Reset implements transform.Transformer.
func (t *lineEnds) Reset() { t.afterCR = false }

// Transform implements transform.Transformer.
func (t *lineEnds) Transform(dst, src []byte, _ bool) (nDst, nSrc int, err error) {
	for i, c := range src {
		switch {
		case c == 0:
			return nDst, i, errNUL
		case nDst == len(dst):
			return nDst, i, transform.ErrShortDst
		case c == '\r':
			dst[nDst] = '\n'
			nDst++
		case c != '\n' || !t.afterCR:
			dst[nDst] = c
			nDst++
		}
		t.afterCR = c == '\r'
	}
	return nDst, len(src), nil
}

// textFile is the stream that [Open] returns.
type textFile struct {
	io.Closer
	path string
	text *bufio.Reader
}

// Read implements io.Reader.
func (f *textFile) Read(p []byte) (int, error) {
	n, err := f.text.Read(p)
	return n, f.addPath(err)
}

// addPath prefixes err with the file's name if it is [ErrNotText]. All other errors already name
// the file.
func (f *textFile) addPath(err error) error {
	if errors.Is(err, ErrNotText) {
		return fmt.Errorf("%s %w", f.path, err)
	}
	return err
}
