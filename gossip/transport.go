package gossip

import (
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
)

// Transport is a network that takes the place of a node's sockets.
type Transport interface {
	memberlist.NodeAwareTransport
	// HandleTLS sets the function that gets the incoming TLS connections, such as links.
	HandleTLS(handle func(net.Conn))
}

// filteredTransport drops traffic to evicted members, so that probes fail and memberlist declares them
// dead.
type filteredTransport struct {
	memberlist.NodeAwareTransport
	barred func(netip.AddrPort) bool
}

func (g filteredTransport) blocks(a memberlist.Address) bool {
	to, err := netip.ParseAddrPort(a.Addr)
	return err == nil && g.barred(to)
}

// WriteToAddress implements memberlist.NodeAwareTransport.
func (g filteredTransport) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	if g.blocks(a) {
		return time.Now(), nil
	}
	return g.NodeAwareTransport.WriteToAddress(b, a)
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (g filteredTransport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	if g.blocks(a) {
		return nil, fmt.Errorf("connect to %s: %w: member has no valid certificate", a.Addr, fleet.ErrRefused)
	}
	return g.NodeAwareTransport.DialAddressTimeout(a, timeout)
}
