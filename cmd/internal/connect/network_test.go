package connect

import (
	"context"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"google.golang.org/grpc/test/bufconn"
)

// network connects hosts in memory. A host can be killed or cut off.
type network struct {
	mu        sync.Mutex
	lastPort  uint16
	listeners map[string]*listener
}

type listener struct {
	*bufconn.Listener
	addr *net.TCPAddr

	dropping atomic.Bool // nothing reaches the host or leaves it
	dead     atomic.Bool
	mu       sync.Mutex
	conns    []net.Conn
	received strings.Builder
}

func (n *network) listen(_ context.Context, _, _ string) (net.Listener, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lastPort++
	l := &listener{Listener: bufconn.Listen(1 << 16), addr: net.TCPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), n.lastPort))}
	n.listeners[l.addr.String()] = l
	return l, nil
}

func (n *network) dial(ctx context.Context, _, address string) (net.Conn, error) {
	n.mu.Lock()
	l := n.listeners[address]
	n.mu.Unlock()
	refused := &net.OpError{Op: "dial", Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
	if l == nil || l.dead.Load() {
		return nil, refused
	}
	if l.dropping.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	c, err := l.DialContext(ctx)
	if err != nil {
		return nil, refused
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.conns = append(l.conns, c)
	return clientConn{c, l}, nil
}

func (l *listener) Addr() net.Addr { return l.addr }

func (l *listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, net.ErrClosed
	}
	return serverConn{c, l.addr}, nil
}

// reset closes the open connections.
func (l *listener) reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.conns {
		_ = c.Close()
	}
}

func (l *listener) kill() {
	l.dead.Store(true)
	l.reset()
}

func (l *listener) drop() { l.dropping.Store(true) }

// got reports whether text was ever sent to the host.
func (l *listener) got(text string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Contains(l.received.String(), text)
}

type serverConn struct {
	net.Conn
	addr net.Addr
}

func (c serverConn) LocalAddr() net.Addr  { return c.addr }
func (c serverConn) RemoteAddr() net.Addr { return c.addr }

type clientConn struct {
	net.Conn
	to *listener
}

func (c clientConn) Read(p []byte) (int, error) {
	for {
		if n, err := c.Conn.Read(p); err != nil || !c.to.dropping.Load() {
			return n, err
		}
	}
}

func (c clientConn) Write(p []byte) (int, error) {
	if c.to.dropping.Load() {
		return len(p), nil
	}
	c.to.mu.Lock()
	c.to.received.Write(p)
	c.to.mu.Unlock()
	return c.Conn.Write(p)
}
