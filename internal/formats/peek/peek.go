// Package peek finds the fields of a request body that affect routing, in JSON,
// multipart forms and gRPC messages. Its scanners use constant memory, and reject
// a body that could name one model to the gateway and another to a pod.
package peek

import "io"

// maxName is the longest model name in bytes. Triton uses the name for a directory, which file systems limit to 255.
const maxName = 255

// BodyError describes an invalid body. Its text is meant for the client.
type BodyError string

// Error returns the message.
func (e BodyError) Error() string { return string(e) }

// Scan returns a reader that passes what it reads from body through scanner, an [Object] or [Messages]. A scanner's errors
// are of type [BodyError], and end the body. Unlike [io.TeeReader], it never returns the bytes that caused one.
func Scan(body io.Reader, scanner io.Writer) io.Reader {
	return &scannedBody{body: body, scanner: scanner}
}

type scannedBody struct {
	body    io.Reader
	scanner io.Writer
	err     error
}

// Read implements [io.Reader].
func (b *scannedBody) Read(p []byte) (int, error) {
	if b.err != nil {
		return 0, b.err
	}
	n, err := b.body.Read(p)
	if _, bad := b.scanner.Write(p[:n]); bad != nil {
		n, err = 0, bad
	}
	b.err = err
	return n, err
}
