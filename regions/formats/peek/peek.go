// Package peek finds the fields of a request body that affect routing, in JSON,
// multipart forms and gRPC messages. Its scanners use constant memory, and reject
// a body that could name one model to the gateway and another to a pod.
package peek

import (
	"bytes"
	"errors"
	"io"
	"slices"
)

const (
	// Most is a suitable value for the limit argument of [Head], in bytes. It holds about 15,000
	// tokens of prompt.
	Most = 64 << 10

	// maxName is the longest model name in bytes. Triton uses the name for a directory, which file
	// systems limit to 255.
	maxName = 255

	// readSize is how many bytes are read at once. Most bodies are smaller.
	readSize = 4 << 10
)

// BodyError describes an invalid body. Its text is meant for the client.
type BodyError string

// Error returns the message.
func (e BodyError) Error() string { return string(e) }

// Scanner scans a body incrementally. Its errors are of type [BodyError] and are final.
type Scanner interface {
	io.Writer
	// Enough reports whether the scanner has found all that it looks for.
	Enough() bool
}

// Head reads from body until the scanner has enough or limit bytes are read. It returns
// [io.ErrUnexpectedEOF] if the body ends first, and otherwise any scan or read error.
func Head(body io.Reader, s Scanner, limit int) ([]byte, error) {
	var head []byte
	for len(head) < limit && !s.Enough() {
		begun := len(head)
		head = slices.Grow(head, min(readSize, limit-begun))
		n, err := body.Read(head[begun:min(cap(head), limit)])
		head = head[:begun+n]
		if _, bad := s.Write(head[begun:]); bad != nil {
			return head, bad
		}
		switch {
		case errors.Is(err, io.EOF) && !s.Enough():
			return head, io.ErrUnexpectedEOF
		case err != nil && !errors.Is(err, io.EOF):
			return head, err
		}
	}
	return head, nil
}

// Whole returns a body that yields head and then rest. If s is not nil, it scans rest, and a
// scan error ends the body. Closing the result closes rest.
func Whole(head []byte, rest io.ReadCloser, s Scanner) io.ReadCloser {
	return &whole{head: *bytes.NewReader(head), rest: rest, scan: s}
}

type whole struct {
	head bytes.Reader
	rest io.ReadCloser
	scan Scanner
	err  error
}

// Read reads the head, then the rest.
func (w *whole) Read(p []byte) (int, error) {
	if w.head.Len() > 0 {
		n, err := w.head.Read(p)
		if w.head.Len() == 0 {
			w.head.Reset(nil) // free the memory, since streams are long-lived
		}
		return n, err
	}
	if w.err != nil {
		return 0, w.err
	}
	n, err := w.rest.Read(p)
	if w.scan != nil {
		if _, bad := w.scan.Write(p[:n]); bad != nil {
			n, err = 0, bad
		}
	}
	w.err = err
	return n, err
}

// Close closes the underlying body.
func (w *whole) Close() error { return w.rest.Close() }
