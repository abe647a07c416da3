package layout

import (
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
)

const (
	// claimPort is bound on the last address of a /16 to reserve that network. Testing whether a
	// cluster's own ports are free would not show that the network is unused, because the cluster
	// may be about to start, or have a region down.
	claimPort = 7945
	// maxClaims is the number of reservations that a process keeps before it releases the oldest.
	// No process runs that many clusters at once, and the 254 networks suffice for 15 processes
	// with 16 each.
	maxClaims = 16
)

// claims holds the reserving sockets. The kernel releases them however the process exits.
var claims struct {
	sync.Mutex
	held []*net.UDPConn
}

// Random reserves a random loopback /16, so that several clusters can run on one machine.
// If none can be reserved it returns an arbitrary one, and any conflict surfaces when the
// caller listens.
func Random() Layout {
	claims.Lock()
	defer claims.Unlock()
	if len(claims.held) == maxClaims {
		_ = claims.held[0].Close() // nothing was written to the socket, so an error loses no data
		claims.held = claims.held[1:]
	}
	l := Default()
	for _, n := range rand.Perm(254) {
		last := netip.AddrFrom4([4]byte{127, byte(1 + n), 255, 254})
		l.Net = netip.PrefixFrom(last, 16).Masked()
		if claim, err := net.ListenUDP("udp4", net.UDPAddrFromAddrPort(netip.AddrPortFrom(last, claimPort))); err == nil {
			claims.held = append(claims.held, claim)
			break
		}
	}
	return l
}
