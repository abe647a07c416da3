package agent

import (
	"context"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/gossiptest"
)

// inVirtualTime runs f with a fleet on an in-memory network, where the load on the machine cannot make a
// timeout expire. The agents have no admin listener. The test must not be parallel, because
// [gossiptest.InBubble] may change GOMAXPROCS.
func inVirtualTime(t *testing.T, f func(m *members)) {
	t.Helper()
	gossiptest.InBubble(t, func(t *testing.T) {
		// This cleanup runs last, and gives memberlist's goroutines time to exit.
		t.Cleanup(func() { <-time.After(time.Minute) })
		f(newMembersOn(t, &memoryNetwork{packets: gossiptest.NewNetwork(1), listeners: map[string]*memoryListener{}}))
	})
}

// memoryNetwork carries gossip and stream connections in memory. With a nil *memoryNetwork, listen
// and dial use real sockets.
type memoryNetwork struct {
	packets *gossiptest.Network

	mu        sync.Mutex // guards the fields below
	lastPort  uint16
	listeners map[string]*memoryListener
}

// newAddr returns an address that has not been used on this network.
func (n *memoryNetwork) newAddr() *net.TCPAddr {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lastPort++
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), n.lastPort))
}

// listen opens a listener. In memory it ignores address and picks a free one.
func (n *memoryNetwork) listen(ctx context.Context, network, address string) (net.Listener, error) {
	if n == nil {
		return new(net.ListenConfig).Listen(ctx, network, address)
	}
	l := &memoryListener{addr: n.newAddr(), conns: make(chan net.Conn), closed: make(chan struct{})}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.listeners[l.addr.String()] = l
	return l, nil
}

func (n *memoryNetwork) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if n == nil {
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	n.mu.Lock()
	l := n.listeners[address]
	n.mu.Unlock()
	errRefused := &net.OpError{Op: "dial", Net: network, Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
	if l == nil {
		return nil, errRefused
	}
	from := n.newAddr()
	client, clientRelay := net.Pipe()
	server, serverRelay := net.Pipe()
	select {
	case l.conns <- memoryConn{server, l.addr, from}:
	case <-l.closed:
		return nil, errRefused
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	go relay(serverRelay, clientRelay)
	go relay(clientRelay, serverRelay)
	return memoryConn{client, from, l.addr}, nil
}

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

type memoryListener struct {
	addr   net.Addr
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (l *memoryListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *memoryListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *memoryListener) Addr() net.Addr { return l.addr }

// memoryConn is one end of a pipe with TCP addresses.
type memoryConn struct {
	net.Conn
	local, remote net.Addr
}

func (c memoryConn) LocalAddr() net.Addr  { return c.local }
func (c memoryConn) RemoteAddr() net.Addr { return c.remote }
