package director

import (
	"slices"

	"github.com/rhumb-lb/rhumb/director/market"
	"github.com/rhumb-lb/rhumb/regions"
)

// ranking is the regions of a service in the order of failover, for each cell.
type ranking struct {
	by    []standing
	cells [][]uint16
}

// standing is what a region is ranked by beside its distance.
type standing struct {
	tier Tier
	wait regions.Micros
}

// rank orders the regions that have the service for each cell: by tier, then by
// distance and expected wait. The measured wait is in the order of failover
// only. In the split it would make all cells of a busy region jump at once and
// back; there, what waits counts as demand, and just the excess moves.
//
// Where all regions have the same models the apex stands as they do, and has the order of
// the last of them.
//
// By a host's policy, whose costs are others, each is ranked anew.
func (p *planner) rank(s *Service, cost [][]regions.Micros) [][]uint16 {
	by := make([]standing, len(s.Supply))
	for i, have := range s.Supply {
		by[i] = standing{have.Tier, have.Wait}
	}
	if !s.steered() && slices.Equal(by, p.ranked.by) {
		return p.ranked.cells
	}
	out := ranking{by: by, cells: make([][]uint16, len(p.in.Cells))}
	best := market.NewLeast(market.Nearest)
	for c := range p.in.Cells {
		out.cells[c] = order(by, cost[c], &best)
	}
	if !s.steered() {
		p.ranked = out
	}
	return out.cells
}

// mostCost is the highest cost that is told apart, some days: with it, a tier, a cost and a
// region are one number, which is compared several times as fast.
const mostCost regions.Micros = 1<<40 - 1

// order is the indices of the regions that have the service, the best first. Of many those that
// come last are left out.
func order(by []standing, away []regions.Micros, best *market.Least) []uint16 {
	for r, have := range by {
		if have.tier != Absent {
			best.Add(uint64(have.tier)<<56 | uint64(max(0, min(away[r]+have.wait, mostCost)))<<16 | uint64(uint16(r)))
		}
	}
	return best.Take(nil)
}
