package layout

import (
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
)

const (
	// claimPort is taken at the last address of a /16 by the process that has drawn it. That a world's own
	// ports are free says nothing: it may be about to start, or have killed a region for a while.
	claimPort = 7945
	// mostClaims is how many a process holds, the latest: more than it has worlds at once, and few enough for
	// fifteen processes.
	mostClaims = 16
)

// claims end with the process, however that ends.
var claims struct {
	sync.Mutex
	held []*net.UDPConn
}

// Random is a random /16 of loopback that nobody else on this machine has drawn, so that worlds can run beside
// each other. If none can be claimed it is any, and who listens there learns why.
func Random() Layout {
	claims.Lock()
	defer claims.Unlock()
	if len(claims.held) == mostClaims {
		_ = claims.held[0].Close() // nothing was written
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
