package gossip

import (
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
)

// gate is a transport that sends nothing to who was put out, so that the others' probes of
// it fail, and memberlist takes it for dead.
type gate struct {
	memberlist.NodeAwareTransport
	barred func(netip.AddrPort) bool
}

func (g gate) closed(a memberlist.Address) bool {
	to, err := netip.ParseAddrPort(a.Addr)
	return err == nil && g.barred(to)
}

// WriteToAddress implements memberlist.NodeAwareTransport.
func (g gate) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	if g.closed(a) {
		return time.Now(), nil
	}
	return g.NodeAwareTransport.WriteToAddress(b, a)
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (g gate) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	if g.closed(a) {
		return nil, fmt.Errorf("connect to %s: %w: member has no valid certificate", a.Addr, fleet.ErrRefused)
	}
	return g.NodeAwareTransport.DialAddressTimeout(a, timeout)
}
