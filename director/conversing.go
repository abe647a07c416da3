package director

import (
	"net/netip"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Only the gateways of a client's region know where its conversations are cached. A healthy region therefore reports a few client
// networks that have conversations in progress ([core.ModelStatus.Conversing]). When the plan moves some of a cell's clients
// because of load, those networks stay. Their load counts as a deviation from the planned shares.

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

// Holder returns the nearest region in which a client network has conversations, if the network should go there. drawn is the
// region that the split would otherwise give it. A network is never sent farther than drawn for its conversations.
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
