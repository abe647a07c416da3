package loadgen

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Override maps a network to a country or a location, as in a director's geo configuration.
type Override struct {
	CIDR     netip.Prefix
	Country  string
	Location core.Location
}

// These constants define the simulated address space. Each of up to maxPlaces locations gets a /10
// (placeBits), starting at 16.0.0.0 (firstNet). The first half of a location's /24s is for clients
// and the second for resolvers; half is the number of /24s in each. These addresses appear only in
// EDNS Client Subnet (ECS) options and X-Forwarded-For headers, never in packet headers.
const (
	firstNet  = 16 << 24
	placeBits = 10
	half      = 1 << (24 - placeBits - 1)
	maxPlaces = 1 << 8
)

// scopeBits is the prefix length of the geolocation entries given to directors. The virtual-time
// simulator uses the same length.
const scopeBits = 20

type addresses struct {
	crowd  *Generator
	blocks map[string]*block
}

// block tracks the /24s allocated at one location.
type block struct {
	index int
	at    core.Location
	taken [2]int
}

// next allocates a client or resolver /24 at a location.
func (a *addresses) next(at string, resolver bool) (*place, netip.Prefix, error) {
	p, err := a.crowd.placeOf(at)
	if err != nil {
		return nil, netip.Prefix{}, err
	}
	b := a.blocks[at]
	if b == nil {
		b = &block{index: len(a.blocks), at: p.at}
		a.blocks[at] = b
	}
	which, first := 0, 0
	if resolver {
		which, first = 1, half
	}
	if b.taken[which] == half || b.index == maxPlaces {
		return nil, netip.Prefix{}, fmt.Errorf("location %s has more than %d client prefixes; lower clients.prefixes or --scale", at, half)
	}
	n := first + b.taken[which]
	b.taken[which]++
	return p, b.net(n, core.UnitBits4), nil
}

// net returns the prefix of the given length that contains the block's nth /24.
func (b *block) net(n, bits int) netip.Prefix {
	u := uint32(firstNet + b.index<<(32-placeBits) + n<<8)
	addr := netip.AddrFrom4([4]byte{byte(u >> 24), byte(u >> 16), byte(u >> 8), 0})
	return netip.PrefixFrom(addr, bits).Masked()
}

// overrides returns geolocation entries for the allocated addresses. A country gets one entry per
// /20. Any other location gets a single entry, because directors plan each entry that has
// coordinates as a separate group of clients (a cell).
func (a *addresses) overrides() []Override {
	var out []Override
	for at, b := range a.blocks {
		if len(at) != 2 {
			out = append(out, Override{CIDR: b.net(0, placeBits), Location: b.at})
			continue
		}
		for which, n := range b.taken {
			for i := 0; i < n; i += 1 << (24 - scopeBits) {
				out = append(out, Override{CIDR: b.net(which*half+i, scopeBits), Country: at})
			}
		}
	}
	slices.SortFunc(out, func(x, y Override) int { return strings.Compare(x.CIDR.String(), y.CIDR.String()) })
	return out
}
