package connect

import (
	"context"
	"net"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/rhumb-lb/rhumb/internal/testutil/memnet"
)

// network connects hosts in memory. A host can be killed or cut off.
type network struct {
	mu        sync.Mutex
	addresses memnet.Network
	listeners map[string]*listener
}

type listener struct {
	*memnet.Listener
	addr *net.TCPAddr

	dropping atomic.Bool // nothing reaches the host or leaves it
	dead     atomic.Bool
	queueing atomic.Bool // connections are established although the host is dropping
	mu       sync.Mutex
	conns    []net.Conn
	received strings.Builder
}

func (n *network) listen(_ context.Context, _, _ string) (net.Listener, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	addr := n.addresses.NewAddr()
	l := &listener{Listener: memnet.Listen(addr), addr: addr}
	n.listeners[l.addr.String()] = l
	return l, nil
}

func (n *network) dial(ctx context.Context, _, address string) (net.Conn, error) {
	n.mu.Lock()
	l := n.listeners[address]
	n.mu.Unlock()
	if l == nil || l.dead.Load() {
		return nil, memnet.ErrRefused
	}
	if l.dropping.Load() && !l.queueing.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	c, err := l.Dial(ctx, l.addr)
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.conns = append(l.conns, c)
	return clientConn{c, l}, nil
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

// crash is like kill for a gateway whose socket systemd keeps.
func (l *listener) crash() {
	l.queueing.Store(true)
	l.drop()
	l.reset()
}

func (l *listener) drop() { l.dropping.Store(true) }

// got reports whether text was ever sent to the host.
func (l *listener) got(text string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Contains(l.received.String(), text)
}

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
