package agent

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/gossiptest"
	"github.com/rhumb-lb/rhumb/internal/memnet"
	"github.com/rhumb-lb/rhumb/internal/virtualtime"
)

// inVirtualTime runs f with a fleet on an in-memory network, where the load on the machine cannot make a
// timeout expire. The agents have no admin listener. The test must not be parallel, because
// [virtualtime.Test] may change GOMAXPROCS.
func inVirtualTime(t *testing.T, f func(m *members)) {
	t.Helper()
	inFleetOfAge(t, 0, f)
}

func inFleetOfAge(t *testing.T, age time.Duration, f func(m *members)) {
	t.Helper()
	inFleetAt(t, time.Time{}, age, f)
}

// inFleetAt starts the fleet no earlier than the given virtual time.
func inFleetAt(t *testing.T, start time.Time, age time.Duration, f func(m *members)) {
	t.Helper()
	virtualtime.Test(t, func(t *testing.T) {
		<-time.After(time.Until(start))
		// This cleanup runs last, and gives memberlist's goroutines time to exit.
		t.Cleanup(func() { <-time.After(time.Minute) })
		f(newMembersOfAge(t, &memoryNetwork{packets: gossiptest.NewNetwork(1), listeners: map[string]*memnet.Listener{}}, age))
	})
}

// memoryNetwork carries gossip and stream connections in memory. With a nil *memoryNetwork, listen
// and dial use real sockets.
type memoryNetwork struct {
	packets *gossiptest.Network

	mu        sync.Mutex // guards the fields below
	lastPort  uint16
	listeners map[string]*memnet.Listener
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
	l := memnet.Listen(n.newAddr())
	n.mu.Lock()
	defer n.mu.Unlock()
	n.listeners[l.Addr().String()] = l
	return l, nil
}

func (n *memoryNetwork) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if n == nil {
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	n.mu.Lock()
	l := n.listeners[address]
	n.mu.Unlock()
	if l == nil {
		return nil, memnet.ErrRefused
	}
	return l.Dial(ctx, n.newAddr())
}
