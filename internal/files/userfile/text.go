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

// Text normalizes the contents of a text file. It converts UTF-16 to UTF-8, removes a leading byte
// order mark, and replaces "\r\n" and "\r" with "\n". Bytes that are not valid UTF-8 are kept. The
// error wraps [ErrNotText]. Its text starts with "is not a text file", so that callers can put a
// file name before it.
func Text(data []byte) ([]byte, error) { return io.ReadAll(newTextReader(bytes.NewReader(data))) }

// newTextReader returns a reader that applies [Text] to r.
func newTextReader(r io.Reader) *bufio.Reader {
	raw := bufio.NewReader(r)
	head, _ := raw.Peek(4) // the next Read repeats any error
	var decoded io.Reader = raw
	switch {
	case bytes.HasPrefix(head, []byte("\xef\xbb\xbf")):
		_, _ = raw.Discard(3) // already buffered
	case bytes.HasPrefix(head, []byte("\xff\xfe")), isUTF16(head, 1):
		decoded = unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewDecoder().Reader(raw)
	case bytes.HasPrefix(head, []byte("\xfe\xff")), isUTF16(head, 0):
		decoded = unicode.UTF16(unicode.BigEndian, unicode.UseBOM).NewDecoder().Reader(raw)
	}
	return bufio.NewReader(transform.NewReader(decoded, &lineEnds{}))
}

// isUTF16 reports whether head is two Latin characters in UTF-16 without a byte order mark. high
// is the index of a character's high byte, which is zero for such characters.
func isUTF16(head []byte, high int) bool {
	return len(head) == 4 && head[high] == 0 && head[high+2] == 0 && head[1-high] != 0 && head[3-high] != 0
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
