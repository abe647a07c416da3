package memnet

import (
	"context"
	"net"
	"net/netip"
	"sync"
)

// Network gives each listener an address of its own, and connects to listeners by address. The zero value is ready to use.
type Network struct {
	mu        sync.Mutex
	lastPort  uint16
	listeners map[string]*Listener
}

// NewAddr returns an address that has not been used on this network.
func (n *Network) NewAddr() *net.TCPAddr {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lastPort++
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), n.lastPort))
}

// Listen returns a listener at a new address.
func (n *Network) Listen() *Listener {
	l := Listen(n.NewAddr())
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.listeners == nil {
		n.listeners = map[string]*Listener{}
	}
	n.listeners[l.Addr().String()] = l
	return l
}

// Dial connects to the listener at address, as [net.Dialer.DialContext] does. It returns [ErrRefused] if there is none.
func (n *Network) Dial(ctx context.Context, _, address string) (net.Conn, error) {
	n.mu.Lock()
	l := n.listeners[address]
	n.mu.Unlock()
	if l == nil {
		return nil, ErrRefused
	}
	return l.Dial(ctx, n.NewAddr())
}
