// Package sock wraps TCP connections to make small reads and writes cheaper, which matters because
// the gateway does one of each for every token. It saves three costs:
//
//   - A deadline reaches the runtime's timers only when an operation has to wait, and no timer is due earlier.
//   - A connection needs no buffer while it waits; see [Receive]. It may not need a goroutine either; see [Park].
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

// Listen wraps each connection that l accepts, and makes its writes follow the pace of the client.
func Listen(l net.Listener) net.Listener { return listener{l} }

type listener struct{ net.Listener }

func (l listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	c = Wrap(c)
	if wrapped, ok := c.(*conn); ok {
		_ = wrapped.raw.Control(limitUnsent) // fails only on a closed connection
	}
	return c, err
}

// conn embeds the interface rather than the TCPConn, whose ReadFrom and WriteTo would miss the deadlines.
type conn struct {
	net.Conn
	tcp     *net.TCPConn
	raw     syscall.RawConn
	in, out direction
	pushing atomic.Bool // a push is scheduled; see Coalesce

	hungUp    atomic.Bool // see hangUp
	watchedAs int32       // the descriptor; see watchEvent
}

// direction is the state of reading or of writing.
type direction struct {
	op    string
	hold  bool                         // the kernel may hold written bytes back until a push
	try   func(fd uintptr) (done bool) // stored, because a method value allocates
	apply func(time.Time) error        // sets the runtime's deadline

	running sync.Mutex // held during an operation; guards p, buffer, n and err
	p       []byte     // nil for a read into a pooled buffer
	buffer  *Buffer
	n       int
	err     error

	mu       sync.Mutex // guards the following
	deadline time.Time
	waiting  bool      // the running operation has had to wait
	applied  time.Time // the runtime's deadline, which may be left over from an earlier operation

	// These fields are for [Park].
	probing bool   // operations time out at once
	woken   bool   // the reader must not be parked
	resume  func() // nil unless the reader is parked
}

func (c *conn) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	n, _, err := c.read(p)
	return n, err
}

// read reads into p or, if that is nil, into a pooled buffer.
func (c *conn) read(p []byte) (int, *Buffer, error) {
	d := &c.in
	d.running.Lock()
	defer d.running.Unlock()
	err := d.begin(p)
	for again := err == nil; again; again = d.end(err) {
		err = c.raw.Read(d.try)
	}
	b := d.buffer
	d.p, d.buffer = nil, nil
	if err = c.failure(d, err); d.n == 0 && err == nil {
		err = io.EOF
	}
	return d.n, b, err
}

func (c *conn) Write(p []byte) (int, error) {
	d := &c.out
	d.running.Lock()
	defer d.running.Unlock()
	err := d.begin(p)
	for again := err == nil; again; again = d.end(err) {
		err = c.raw.Write(d.try)
	}
	if d.p = nil; d.hold {
		c.schedulePush()
	}
	return d.n, c.failure(d, err)
}

// begin starts an operation on p. It fails if the deadline has passed.
func (d *direction) begin(p []byte) error {
	d.p, d.n, d.err = p, 0, nil
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.probing || d.overdueLocked() {
		return os.ErrDeadlineExceeded
	}
	return nil
}

func (d *direction) overdueLocked() bool { return !d.deadline.IsZero() && time.Until(d.deadline) <= 0 }

// end handles the runtime's result. It reports whether to try again, because the deadline that has
// passed is a leftover.
func (d *direction) end(err error) (again bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.waiting = false; err == nil || !errors.Is(err, os.ErrDeadlineExceeded) {
		return false
	}
	d.applied = time.Time{}
	_ = d.apply(d.applied) // fails only on a closed connection
	return !d.overdueLocked()
}

// failure returns an operation's error, if any, in the form that package net uses.
func (c *conn) failure(d *direction, err error) error {
	if err == nil && d.err == nil {
		return nil
	}
	if raw, ok := errors.AsType[*net.OpError](err); ok {
		err = raw.Err
	}
	err = cmp.Or(err, os.NewSyscallError(d.op, d.err))
	return &net.OpError{Op: d.op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}

func (d *direction) tryRead(fd uintptr) bool {
	p, b := d.p, (*Buffer)(nil)
	if p == nil {
		b = buffers.Get().(*Buffer)
		p = b.room[:]
	}
	n, errno := receive(fd, p)
	for errno == syscall.EINTR {
		n, errno = receive(fd, p)
	}
	if b != nil && n > 0 {
		b.Bytes, d.buffer = p[:n], b
	} else {
		b.Release()
	}
	return d.done(n, errno)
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
	if d.waiting && !d.deadline.IsZero() && (d.applied.IsZero() || d.deadline.Before(d.applied)) {
		d.applied = d.deadline
		_ = d.apply(d.applied) // fails only on a closed connection
	}
}

func (d *direction) setDeadline(t time.Time) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.deadline = t; !t.IsZero() {
		d.wakeLocked()
	}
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
