package sockets

import (
	"net"
	"sync"
)

// Door is a listener for streams that were accepted already: its Take can be [Options].Secure.
type Door struct {
	conns chan net.Conn // nil if nobody listens
	done  chan struct{}
	close sync.Once
}

// NewDoor is shut: who knocks is turned away.
func NewDoor() *Door { return &Door{done: make(chan struct{})} }

// Open has the door be listened at, by whom it is given to. It is called once, before the
// sockets start.
func (d *Door) Open() net.Listener {
	d.conns = make(chan net.Conn, 16) // the directors of a fleet at once
	return d
}

// Take hands a stream over to who listens. It does not wait.
func (d *Door) Take(c net.Conn) {
	select {
	case d.conns <- c:
	default:
		_ = c.Close()
	}
}

// Accept implements net.Listener.
func (d *Door) Accept() (net.Conn, error) {
	select {
	case c := <-d.conns:
		return c, nil
	case <-d.done:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (d *Door) Close() error {
	d.close.Do(func() { close(d.done) })
	return nil
}

// Addr implements net.Listener.
func (*Door) Addr() net.Addr { return &net.TCPAddr{} }
