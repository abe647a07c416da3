package inprocess

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
)

// gate intercepts a region's network traffic. While it is shut the region is a black
// hole: the kernel still completes handshakes, as it does for a stopped process, but
// nothing is accepted, read or written, and datagrams are dropped.
type gate struct {
	opens atomic.Pointer[chan struct{}] // nil while the gate is open; closed when it opens
	mute  atomic.Bool                   // block gossip only
}

// set shuts or opens the gate.
func (g *gate) set(shut bool) {
	if shut {
		g.opens.CompareAndSwap(nil, new(make(chan struct{})))
	} else if opens := g.opens.Swap(nil); opens != nil {
		close(*opens)
	}
}

// allowsGossip reports whether gossip traffic may pass.
func (g *gate) allowsGossip() bool { return g.opens.Load() == nil && !g.mute.Load() }

// waitOpen blocks while the gate is shut, and reports false if done is closed first.
func (g *gate) waitOpen(done <-chan struct{}) bool {
	opens := g.opens.Load()
	if opens == nil {
		return true
	}
	select {
	case <-*opens:
		return true
	case <-done:
		return false
	}
}

// listen opens a listener behind the gate.
func (g *gate) listen(ctx context.Context, network, address string) (net.Listener, error) {
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return &gatedListener{Listener: l, gate: g, done: make(chan struct{})}, nil
}

// dial opens a connection out of the region, through the gate.
func (g *gate) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if !g.waitOpen(ctx.Done()) {
		return nil, &net.OpError{Op: "dial", Net: network, Err: context.Cause(ctx)}
	}
	var d net.Dialer
	c, err := d.DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return g.wrap(c), nil
}

func (g *gate) wrap(c net.Conn) *gatedConn {
	return &gatedConn{Conn: c, gate: g, done: make(chan struct{})}
}

type gatedListener struct {
	net.Listener
	gate *gate
	done chan struct{}
	once sync.Once
}

// Accept returns the next connection once the gate is open.
func (l *gatedListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if !l.gate.waitOpen(l.done) {
		return nil, errors.Join(net.ErrClosed, c.Close())
	}
	return l.gate.wrap(c), nil
}

// Close closes the listener and unblocks Accept.
func (l *gatedListener) Close() error {
	l.once.Do(func() { close(l.done) })
	return l.Listener.Close()
}

// gatedConn reads and writes only while its gate is open. Deadlines do not interrupt the
// wait, just as a stopped process sees no timeout until it resumes.
type gatedConn struct {
	net.Conn
	gate *gate
	done chan struct{}
	once sync.Once
}

// Read holds back received data until the gate is open, even if the call began before the
// gate was shut.
func (c *gatedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if !c.gate.waitOpen(c.done) {
		return 0, net.ErrClosed
	}
	return n, err
}

// Write blocks until the gate is open, then writes.
func (c *gatedConn) Write(b []byte) (int, error) {
	if !c.gate.waitOpen(c.done) {
		return 0, net.ErrClosed
	}
	return c.Conn.Write(b)
}

// Close closes the connection and unblocks Read and Write.
func (c *gatedConn) Close() error {
	c.once.Do(func() { close(c.done) })
	return c.Conn.Close()
}

// SetLinger forwards to the TCP connection, so that callers can close with a reset.
func (c *gatedConn) SetLinger(seconds int) error { return c.Conn.(*net.TCPConn).SetLinger(seconds) }

// CloseWrite half-closes the TCP connection.
func (c *gatedConn) CloseWrite() error { return c.Conn.(*net.TCPConn).CloseWrite() }
