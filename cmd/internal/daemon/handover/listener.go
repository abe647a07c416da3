package handover

import (
	"cmp"
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
)

// gatewayPrefix precedes the address in the name of a gateway's socket.
const gatewayPrefix = "gateway "

// listener is a socket that two processes may have open. Before and after this process's turn, Accept blocks: the
// server must not notice, because it would drop the connections that have not sent a request yet.
type listener struct {
	net.Listener
	name  string
	turn  <-chan struct{} // closed when this process may accept
	conns *atomic.Int64   // counts open connections, unless it is nil

	left             atomic.Bool
	parked, closed   chan struct{}
	parking, closing sync.Once

	keeper   *notifier       // nil unless systemd should keep the socket
	stopping <-chan struct{} // closed when a graceful shutdown begins
	storing  sync.Mutex
	isStored bool // guarded by storing
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case <-l.turn:
	case <-l.closed:
		return nil, net.ErrClosed
	}
	c, err := l.Listener.Accept()
	switch {
	case err != nil && l.left.Load():
		l.parking.Do(func() { close(l.parked) })
		<-l.closed
	case err == nil && l.conns != nil:
		l.conns.Add(1)
		c = &countedConn{c, sync.OnceFunc(func() { l.conns.Add(-1) })}
	}
	return c, err
}

// leave ends this process's turn. It returns once the server has taken the last connection.
func (l *listener) leave() {
	l.left.Store(true)
	_ = l.Listener.Close()
	select {
	case <-l.parked:
	case <-l.closed:
	}
}

func (l *listener) Close() error {
	l.closing.Do(func() {
		close(l.closed)
		l.leaveStore()
	})
	if l.left.Load() {
		return nil
	}
	return l.Listener.Close()
}

type countedConn struct {
	net.Conn
	uncount func()
}

func (c *countedConn) Close() error {
	defer c.uncount()
	return c.Conn.Close()
}

// ListenFunc is like [net.ListenConfig.Listen].
type ListenFunc = func(ctx context.Context, network, address string) (net.Listener, error)

// ListenGateway returns a function that takes the previous process's socket for an address, or else calls bind.
// The sockets of the addresses in keep outlive a crash under systemd.
func (p *Process) ListenGateway(bind ListenFunc, keep []string) ListenFunc {
	releaseStored(keep)
	return p.listen(gatewayPrefix, bind, keep, nil)
}

// ListenAdmin is like [Process.ListenGateway] for the admin API.
func (p *Process) ListenAdmin(bind ListenFunc) ListenFunc {
	return p.listen("admin ", bind, nil, &p.adminConns)
}

func (p *Process) listen(purpose string, bind ListenFunc, keep []string, conns *atomic.Int64) ListenFunc {
	return func(ctx context.Context, network, address string) (socket net.Listener, err error) {
		p.mu.Lock()
		defer p.mu.Unlock()
		name := purpose + address
		kept := takeStored(name)
		if file := cmp.Or(kept, p.takeInherited(name)); file != nil {
			socket, err = net.FileListener(file)
			_ = file.Close()
		} else {
			socket, err = bind(ctx, network, address)
		}
		if err != nil {
			return nil, err
		}
		l := &listener{
			Listener: socket, name: name, turn: p.turn, conns: conns, isStored: kept != nil,
			parked: make(chan struct{}), closed: make(chan struct{}),
		}
		if isSupervised() && slices.Contains(keep, address) {
			l.keeper = &p.systemd
		}
		p.listeners[name] = l
		return l, nil
	}
}
