package director

import (
	"net/netip"

	"github.com/rhumb-lb/rhumb/regions"
)

// scout sends the few scouts of a cell ([regions.Scout]) to the region that may be nearer to it than the one
// where all of its clients go, for all that is known, until they have measured how far it is. By the map alone
// a region that seems a little further than another would never be tried, however near it is.
//
// Both regions are to be as good as any, and the other one to have room for twice as much as the scouts are
// of all networks. Where an operator or a policy has a say in where clients go, nobody is sent.
func (p *planner) scout(s *Service, f *flow) {
	if p.bounds == nil || p.frozen || s.steered() || s.pinned >= 0 || s.best() != Fit {
		return
	}
	able := make([]bool, len(p.places))
	for i, x := range p.places {
		have := &s.Supply[i]
		able[i] = f.usable[i] && x.Verdict.State == Ready && x.Verdict.Aside == 0 && p.orders.Weighed(x.ID) == nil && have.Load < have.Target()
	}
	brought := make([]microSlots, len(p.places))
	for c := range s.rows {
		r := &s.rows[c]
		home := r.buckets[0]
		if p.bounds[c] == nil || !r.pure || !able[home] || p.bounds[c][home] < r.rtt[home] {
			continue
		}
		best, more := home, f.demand[c]/(regions.Scouts/2)
		for i, ok := range able {
			if ok && p.bounds[c][i] < p.bounds[c][best] && f.over(i, supplyTarget)+brought[i]+more <= 0 {
				best = uint16(i)
			}
		}
		if best != home {
			brought[best] += more
			r.scouts = best + 1
		}
	}
}

// Scout is where a client of the cell is sent whose unit is a scout, and whether it is one. For all others
// scope is the length of the largest block around the unit without any.
func (s *Split) Scout(unit netip.Prefix) (region uint16, scope int, scout bool) {
	if s.scouts == 0 {
		return 0, 0, false
	}
	scout, scope = regions.Scout(unit)
	return s.scouts - 1, scope, scout
}

// scouts sends a client where its cell's scouts go if it is one, else it has the answer hold for no scout.
func (d *Drawn) scouts() {
	scout, scope := regions.Scout(d.Client.Unit)
	if scope > d.Client.Scope.Bits() {
		d.Client.Scope, _ = d.Client.Unit.Addr().Prefix(scope) // no more than the unit has
	}
	if scout {
		d.first, d.scout = d.row.scouts-1, true
	}
}
