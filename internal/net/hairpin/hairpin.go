// Package hairpin lets a machine behind one-to-one NAT reach its own services. Many firewalls do not reflect a
// connection to the machine's public address back to it.
package hairpin

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/net/hostnet"
)

// localTimeout leaves time for the public address if the machine's own firewall drops a local connection.
const localTimeout = 250 * time.Millisecond

var ipv4Loopback = netip.AddrFrom4([4]byte{127, 0, 0, 1})

// NAT holds the two addresses of a machine behind one-to-one NAT. The zero value is a machine without NAT.
type NAT struct{ Public, Local netip.Addr }

// Detect infers NAT from where a member listens for gossip, and the address that it advertises.
func Detect(bound, advertised netip.AddrPort) NAT {
	if !advertised.Addr().IsGlobalUnicast() {
		return NAT{}
	}
	var own []netip.Addr
	found, _ := net.InterfaceAddrs() // without them NAT is presumed, which only changes the order of attempts
	for _, a := range found {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			own = append(own, p.Addr())
		}
	}
	return infer(bound, advertised, own)
}

func infer(bound, advertised netip.AddrPort, own []netip.Addr) NAT {
	public, local := advertised.Addr().Unmap(), bound.Addr().Unmap()
	changesPort := advertised.Port() != 0 && advertised.Port() != bound.Port() // so other ports may lead anywhere
	switch {
	case changesPort, public == local, slices.Contains(own, public):
		return NAT{}
	case local == netip.IPv4Unspecified():
		local = ipv4Loopback
	case local == netip.IPv6Unspecified():
		local = netip.IPv6Loopback()
	}
	return NAT{public, local}
}

// Hides reports whether addr is this machine's public address, which no interface has.
func (n NAT) Hides(addr netip.Addr) bool { return n.Public.IsValid() && addr.Unmap() == n.Public }

// Dial opens a TCP connection. For the public address it tries the same port of this machine first. If nothing listens
// there, the firewall may forward that port to another machine.
func (n NAT) Dial(ctx context.Context, dial hostnet.DialFunc, to netip.AddrPort) (_ net.Conn, isLocal bool, _ error) {
	if n.Hides(to.Addr()) {
		soon, cancel := context.WithTimeout(ctx, localTimeout)
		defer cancel()
		if conn, err := dial(soon, "tcp", netip.AddrPortFrom(n.Local, to.Port()).String()); err == nil {
			return conn, true, nil
		}
	}
	conn, err := dial(ctx, "tcp", to.String())
	return conn, false, err
}
