package http1

import (
	"bytes"
	"net"

	"github.com/rhumb-lb/rhumb/internal/transport/sock"
)

// input buffers the bytes that arrive on a connection. It has a buffer only while some are unread.
type input struct {
	conn   net.Conn
	buffer *sock.Buffer // nil or not empty
}

// fill waits until there are unread bytes.
func (in *input) fill() (err error) {
	if in.buffer == nil {
		in.buffer, err = sock.Receive(in.conn)
	}
	return err
}

func (in *input) unread() []byte {
	if in.buffer == nil {
		return nil
	}
	return in.buffer.Bytes
}

// discard skips n unread bytes. There must be a buffer.
func (in *input) discard(n int) {
	if in.buffer.Bytes = in.buffer.Bytes[n:]; len(in.buffer.Bytes) == 0 {
		in.buffer.Release()
		in.buffer = nil
	}
}

func (in *input) Read(p []byte) (int, error) {
	if in.buffer == nil {
		return in.conn.Read(p)
	}
	n := copy(p, in.buffer.Bytes)
	in.discard(n)
	return n, nil
}

// head returns the head at the start of the unread bytes with its final blank line, or "" if the head
// is incomplete. It consumes nothing.
func (in *input) head() string {
	end := bytes.Index(in.unread(), []byte("\r\n\r\n"))
	if end < 0 {
		return ""
	}
	return string(in.unread()[:end+4])
}
