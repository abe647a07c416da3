// Package sock wraps TCP connections to make small reads and writes cheaper, which matters because
// the gateway does one of each for every token. It saves two costs:
//
//   - A deadline reaches the runtime's timers only when an operation has to wait.
//   - On Linux, system calls bypass the scheduler. The socket is non-blocking, so they cannot stall it.
package sock

import (
	"cmp"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// Wrap returns a wrapped TCP connection. It returns any other connection unchanged.
func Wrap(c net.Conn) net.Conn {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return c
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return c
	}
	w := &conn{Conn: c, tcp: tcp, raw: raw}
	w.in.op, w.in.apply, w.in.try = "read", tcp.SetReadDeadline, w.in.tryRead
	w.out.op, w.out.apply, w.out.try = "write", tcp.SetWriteDeadline, w.out.tryWrite
	return w
}

// Listen wraps each connection that l accepts.
func Listen(l net.Listener) net.Listener { return listener{l} }

type listener struct{ net.Listener }

func (l listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return Wrap(c), err
}

// conn embeds the interface rather than the TCPConn, whose ReadFrom and WriteTo would miss the deadlines.
type conn struct {
	net.Conn
	tcp     *net.TCPConn
	raw     syscall.RawConn
	in, out direction
	pushing atomic.Bool // a push is scheduled; see Coalesce
}

// direction is the state of reading or of writing.
type direction struct {
	op    string
	hold  bool                         // the kernel may hold written bytes back until a push
	try   func(fd uintptr) (done bool) // stored, because a method value allocates
	apply func(time.Time) error        // sets the runtime's deadline

	running sync.Mutex // held during an operation; guards p, n and err
	p       []byte
	n       int
	err     error

	mu       sync.Mutex // guards the following
	deadline time.Time
	waiting  bool // the running operation has had to wait
	applied  bool // the runtime has a deadline
}

func (c *conn) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	d := &c.in
	d.running.Lock()
	defer d.running.Unlock()
	if !d.begin(p) {
		return c.end(d, os.ErrDeadlineExceeded)
	}
	n, err := c.end(d, c.raw.Read(d.try))
	if n == 0 && err == nil {
		return 0, io.EOF
	}
	return n, err
}

func (c *conn) Write(p []byte) (int, error) {
	d := &c.out
	d.running.Lock()
	defer d.running.Unlock()
	if !d.begin(p) {
		return c.end(d, os.ErrDeadlineExceeded)
	}
	if d.hold {
		defer c.schedulePush()
	}
	return c.end(d, c.raw.Write(d.try))
}

// begin starts an operation on p. It returns false if the deadline has passed.
func (d *direction) begin(p []byte) bool {
	d.p, d.n, d.err = p, 0, nil
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.deadline.IsZero() || time.Until(d.deadline) > 0
}

// end finishes an operation and returns its result, with errors in the form that package net uses.
func (c *conn) end(d *direction, err error) (int, error) {
	d.p = nil
	d.mu.Lock()
	if d.applied {
		_ = d.apply(time.Time{}) // fails only on a closed connection
	}
	d.waiting, d.applied = false, false
	d.mu.Unlock()
	if err == nil && d.err == nil {
		return d.n, nil
	}
	if raw, ok := errors.AsType[*net.OpError](err); ok {
		err = raw.Err
	}
	err = cmp.Or(err, os.NewSyscallError(d.op, d.err))
	return d.n, &net.OpError{Op: d.op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}

func (d *direction) tryRead(fd uintptr) bool {
	for {
		n, errno := receive(fd, d.p)
		if errno != syscall.EINTR {
			return d.done(n, errno)
		}
	}
}

// maxHeld is the size of the largest write that may be held back. Larger ones fill packets anyway.
const maxHeld = 8 << 10

func (d *direction) tryWrite(fd uintptr) bool {
	for d.n < len(d.p) {
		n, errno := send(fd, d.p[d.n:], d.hold && len(d.p) <= maxHeld)
		if errno != 0 && errno != syscall.EINTR {
			return d.done(0, errno)
		}
		d.n += n
	}
	return true
}

// done records the result of a system call. If the operation must wait, done passes the deadline to
// the runtime and returns false.
func (d *direction) done(n int, errno syscall.Errno) bool {
	if errno == syscall.EAGAIN {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.waiting = true
		d.applyLocked()
		return false
	}
	if d.n += n; errno != 0 {
		d.err = errno
	}
	return true
}

func (d *direction) applyLocked() {
	if d.waiting && (d.applied || !d.deadline.IsZero()) {
		_ = d.apply(d.deadline) // fails only on a closed connection
		d.applied = true
	}
}

func (d *direction) setDeadline(t time.Time) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.deadline = t
	d.applyLocked()
	return nil
}

func (c *conn) SetReadDeadline(t time.Time) error  { return c.in.setDeadline(t) }
func (c *conn) SetWriteDeadline(t time.Time) error { return c.out.setDeadline(t) }

func (c *conn) SetDeadline(t time.Time) error {
	return cmp.Or(c.in.setDeadline(t), c.out.setDeadline(t))
}

func (c *conn) CloseWrite() error                     { return c.tcp.CloseWrite() }
func (c *conn) SetLinger(seconds int) error           { return c.tcp.SetLinger(seconds) }
func (c *conn) SyscallConn() (syscall.RawConn, error) { return c.raw, nil }
