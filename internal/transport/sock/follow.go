package sock

import (
	"io"
	"net"
	"syscall"
	"time"
)

// Follow passes the bytes of each read to use, until use returns false or a read fails. The bytes are valid
// until use returns true. use must not close c, and a Close elsewhere waits for use to return.
//
// A loop of reads needs two system calls for bytes that it has to wait for, of which the first only finds
// that there are none. On Linux, Follow needs one: a read that does not fill the buffer shows the same.
func Follow(c net.Conn, use func(p []byte) bool) error {
	if wrapped, ok := c.(*conn); ok && watchHangup(wrapped) {
		defer forgetEvents(wrapped)
		return wrapped.follow(use)
	}
	for {
		b, err := Receive(c)
		if err != nil || !use(b.Bytes) {
			return err
		}
		b.Release()
	}
}

// follow stays within one call of the runtime while it waits, because each call discards the
// notifications that arrived before it.
func (c *conn) follow(use func(p []byte) bool) error {
	d, more := &c.in, true
	try := func(fd uintptr) (done bool) {
		if d.n = 0; !d.tryRead(fd) {
			return false
		}
		b := d.buffer
		if d.buffer = nil; b == nil {
			return true
		}
		if more = use(b.Bytes); more {
			b.Release()
		}
		return !more || d.n == BufferSize || c.hungUp.Load() || d.done(0, syscall.EAGAIN)
	}
	d.running.Lock()
	defer d.running.Unlock()
	for more {
		err := d.begin(nil)
		for again := err == nil; again; again = d.end(err) {
			err = c.raw.Read(try)
		}
		if err := c.failure(d, err); err != nil {
			return err
		}
		if d.n == 0 {
			return io.EOF
		}
	}
	return nil
}

// hangUp makes follow read until the connection ends. The runtime notifies only once for bytes and a
// FIN or a reset that arrive together, and a short read does not reveal the latter.
func (c *conn) hangUp() {
	c.hungUp.Store(true)
	d := &c.in
	d.mu.Lock()
	defer d.mu.Unlock()
	d.applied = time.Unix(1, 0) // ends a wait, which is then taken for one with a leftover deadline
	_ = d.apply(d.applied)      // fails only on a closed connection
}
