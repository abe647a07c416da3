package director

import (
	"net/netip"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// planExploration sends a fixed sample of a cell's client prefixes, the exploration prefixes ([core.Scout]), to
// a region that may be nearer than the cell's current one, until its RTT has been measured. Otherwise a region with
// a slightly worse estimate would never be tried.
//
// Both regions must be healthy, and the target needs room for twice the expected traffic. Overrides and policies
// disable exploration.
func (p *planner) planExploration(s *Service, f *flow) {
	if p.bounds == nil || p.frozen || s.hasPolicy() || s.pinned >= 0 || s.best() != Fit {
		return
	}
	able := make([]bool, len(p.places))
	for i, x := range p.places {
		have := &s.Supply[i]
		able[i] = f.usable[i] && x.Verdict.State == Ready && x.Verdict.Aside == 0 && p.overrides.Weighed(x.ID) == nil && have.untroubled()
	}
	brought := make([]microSlots, len(p.places))
	for c := range s.rows {
		r := &s.rows[c]
		home := r.buckets[0]
		if p.bounds[c] == nil || !r.pure && !isTie(f.x[c], r.rtt) || !able[home] || p.bounds[c][home] < r.rtt[home] {
			continue
		}
		best, more := home, f.demand[c]/(core.Scouts/2)
		for i, ok := range able {
			if ok && p.bounds[c][i] < p.bounds[c][best] && f.excess(i, supplyTarget)+brought[i]+more <= 0 {
				best = uint16(i)
			}
		}
		if best != home {
			brought[best] += more
			r.exploreTo = best + 1
		}
	}
}

// Scout returns the cell's exploration target and whether unit is an exploration prefix. If it is not, scope is
// the length of the largest enclosing prefix that contains none.
func (s *Split) Scout(unit netip.Prefix) (region uint16, scope int, scout bool) {
	if s.exploreTo == 0 {
		return 0, 0, false
	}
	scout, scope = core.Scout(unit)
	return s.exploreTo - 1, scope, scout
}

// applyExploration sends an exploration prefix to the cell's exploration target. For other clients it narrows the
// scope to exclude all exploration prefixes.
func (d *Drawn) applyExploration() {
	scout, scope := core.Scout(d.Client.Unit)
	if scope > d.Client.Scope.Bits() {
		d.Client.Scope, _ = d.Client.Unit.Addr().Prefix(scope) // scope never exceeds the prefix length
	}
	if scout {
		d.first, d.exploring = d.row.exploreTo-1, true
	}
}
