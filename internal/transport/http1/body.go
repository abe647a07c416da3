package http1

import (
	"cmp"
	"errors"
	"io"
	"net/http"
	"sync/atomic"

	"github.com/rhumb-lb/rhumb/internal/transport/sock"
)

// sizedBody reads a body of declared length. It returns io.EOF together with the last bytes.
type sizedBody struct {
	in   *input
	left int64
}

func (b *sizedBody) Read(p []byte) (int, error) {
	if b.left == 0 {
		return 0, io.EOF
	}
	n, err := b.in.Read(p[:min(int64(len(p)), b.left)])
	if b.left -= int64(n); b.left == 0 {
		return n, io.EOF
	}
	return n, unexpected(err)
}

// unexpected converts the end of a connection inside a body to an error.
func unexpected(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// responseBody releases its connection when it ends. Close may interrupt Read.
type responseBody struct {
	conn     *clientConn
	err      error // ended the body
	from     io.Reader
	sized    sizedBody
	overruns func() bool // reports whether bytes beyond the body were read; may be nil
	stop     func() bool // detaches the connection from the request's context
	reusable bool
	released atomic.Bool
}

func (b *responseBody) Read(p []byte) (n int, err error) {
	if b.err != nil {
		return 0, b.err
	}
	if n, b.err = b.from.Read(p); b.err != nil {
		b.release(errors.Is(b.err, io.EOF) && (b.overruns == nil || !b.overruns()))
	}
	return n, b.err
}

func (b *responseBody) Close() error {
	b.release(false)
	return nil
}

func (b *responseBody) release(complete bool) {
	if b.released.Swap(true) {
		return
	}
	if c := b.conn; b.stop() && complete && b.reusable && c.in.buffer == nil && c.isSent() {
		c.transport.put(c)
	} else {
		c.abort()
	}
}

// Chunks is the body of a response in the plain form with chunked encoding, as streams of events have.
type Chunks struct {
	decoder chunkDecoder
	body    responseBody
	res     *http.Response // gets the trailers
}

func (c *Chunks) Read(p []byte) (int, error) {
	var data []byte
	for len(data) == 0 && len(p) > 0 && c.body.err == nil {
		n, err := c.body.conn.in.Read(p)
		data, c.body.err = c.decoder.decode(p[:n])
		c.check(err)
	}
	return copy(p, data), c.body.err
}

// Follow is a cheaper loop of reads; see [sock.Follow]. It returns nothing if use returns false, and
// otherwise what the last Read would: the final bytes and the error.
func (c *Chunks) Follow(use func(p []byte) bool) (last []byte, err error) {
	if c.body.err != nil {
		return nil, c.body.err
	}
	decode := func(p []byte) bool {
		data, err := c.decoder.decode(p)
		if err != nil {
			last, c.body.err = data, err
			return false
		}
		return len(data) == 0 || use(data)
	}
	in := &c.body.conn.in
	unread := in.unread()
	if in.buffer = nil; unread == nil || decode(unread) {
		err = sock.Follow(in.conn, decode)
	}
	c.check(err)
	return last, c.body.err
}

// check takes the error of a read from the connection, and releases that if the body has ended.
func (c *Chunks) check(err error) {
	c.body.err = cmp.Or(c.body.err, unexpected(err))
	if c.body.err != nil {
		c.res.Trailer = c.decoder.trailer
		c.body.release(errors.Is(c.body.err, io.EOF) && !c.decoder.overruns)
	}
}

// Close closes the connection, unless the body has been read to its end. It may interrupt a read.
func (c *Chunks) Close() error { return c.body.Close() }
