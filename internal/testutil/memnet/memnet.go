// Package memnet provides stream connections in memory, for tests that run in virtual time.
//
// The connections are built on [net.Pipe], whose deadlines behave like a socket's. Those of gRPC's
// bufconn do not: an expired deadline can take effect after it was replaced, which a server takes for a
// disconnect.
package memnet

import (
	"context"
	"net"
	"os"
	"sync"
	"syscall"
)

// ErrRefused is the error of a dial to an address where nothing listens.
var ErrRefused error = &net.OpError{Op: "dial", Net: "tcp", Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}

// Listener is a [net.Listener] that accepts the connections made by its Dial method.
type Listener struct {
	addr   net.Addr
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

// Listen returns a listener that reports addr as its address.
func Listen(addr net.Addr) *Listener {
	return &Listener{addr: addr, conns: make(chan net.Conn), closed: make(chan struct{})}
}

// Dial connects to the listener from the given address. It blocks until the connection is accepted.
func (l *Listener) Dial(ctx context.Context, from net.Addr) (net.Conn, error) {
	client, clientRelay := net.Pipe()
	server, serverRelay := net.Pipe()
	select {
	case l.conns <- conn{server, l.addr, from}:
	case <-l.closed:
		return nil, ErrRefused
	case <-ctx.Done():
		return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: l.addr, Err: ctx.Err()}
	}
	go relay(serverRelay, clientRelay)
	go relay(clientRelay, serverRelay)
	return conn{client, from, l.addr}, nil
}

// Accept implements [net.Listener].
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements [net.Listener]. Accepted connections stay open.
func (l *Listener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

// Addr implements [net.Listener].
func (l *Listener) Addr() net.Addr { return l.addr }

// relay copies from src to dst and then closes dst. It buffers as a socket does, because a bare
// net.Pipe deadlocks when both sides write before they read.
func relay(dst, src net.Conn) {
	queue := make(chan string, 256)
	go func() {
		defer close(queue)
		for b := make([]byte, 4096); ; {
			n, err := src.Read(b)
			if err != nil {
				return
			}
			queue <- string(b[:n])
		}
	}()
	for data := range queue {
		_, _ = dst.Write([]byte(data)) // data for a closed peer is dropped
	}
	_ = dst.Close()
}

// conn is one end of a pipe with the addresses of a socket.
type conn struct {
	net.Conn
	local, remote net.Addr
}

func (c conn) LocalAddr() net.Addr  { return c.local }
func (c conn) RemoteAddr() net.Addr { return c.remote }
