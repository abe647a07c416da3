package sockets

import (
	"net"
	"sync"
)

// Handoff is a net.Listener whose connections were accepted elsewhere and passed
// to Take. Use the Take method as [Options].Secure.
type Handoff struct {
	conns chan net.Conn // nil until Open
	done  chan struct{}
	close sync.Once
}

// NewHandoff returns a listener that rejects connections until Open is called.
func NewHandoff() *Handoff { return &Handoff{done: make(chan struct{})} }

// Open enables the listener and returns it. Call it once, before the sockets start.
func (d *Handoff) Open() net.Listener {
	d.conns = make(chan net.Conn, 16) // enough for all directors to connect at once
	return d
}

// Take queues c for Accept without blocking. It closes c if the listener is full or not open.
func (d *Handoff) Take(c net.Conn) {
	select {
	case d.conns <- c:
	default:
		_ = c.Close()
	}
}

// Accept implements net.Listener.
func (d *Handoff) Accept() (net.Conn, error) {
	select {
	case c := <-d.conns:
		return c, nil
	case <-d.done:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (d *Handoff) Close() error {
	d.close.Do(func() { close(d.done) })
	return nil
}

// Addr implements net.Listener.
func (*Handoff) Addr() net.Addr { return &net.TCPAddr{} }
