package director

import (
	"net/netip"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Only the gateways of a client's region know where its conversations are cached. When the plan moves some of a cell's clients by
// load, the few networks that a sound region reports as conversing therefore stay. Their load counts as a deviation.

// holdersOf returns the regions in which each network has conversations, or nil if there are none.
func holdersOf(supply []Supply) (holders map[core.NetworkTag][]uint16) {
	for i := range supply {
		if supply[i].Tier != Fit {
			continue
		}
		for _, tag := range supply[i].conversing {
			if holders == nil {
				holders = map[core.NetworkTag][]uint16{}
			}
			holders[tag] = append(holders[tag], uint16(i))
		}
	}
	return holders
}

// Holder returns the nearest region in which a network has conversations, if the network should stay there instead of using the
// drawn region. A region can keep a network from a farther one, but cannot take it from a nearer one.
func (s *Split) Holder(unit netip.Prefix, drawn uint16) (region uint16, ok bool) {
	if s.holders == nil {
		return 0, false
	}
	holders := s.holders[core.TagOf(unit.Addr())]
	region, ok = drawn, slices.Contains(holders, drawn)
	for _, r := range holders {
		if s.rtt[r] < s.rtt[region] || s.rtt[r] == s.rtt[region] && !ok {
			region, ok = r, true
		}
	}
	return region, ok
}
