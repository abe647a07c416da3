package director

import (
	"slices"

	"github.com/rhumb-lb/rhumb/director/mincostflow"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// ranking is a service's failover order for each cell.
type ranking struct {
	by    []rankKey
	cells [][]uint16
}

// rankKey holds the ranking criteria that are the same for all cells.
type rankKey struct {
	tier     precedence
	wait     core.Micros
	slowdown core.Micros // already part of the costs; it tells whether a ranking can be reused
}

// rank returns each cell's failover order: by tier, then by cost plus queue wait. Queue wait affects only this order.
// If it also affected traffic shares, all cells of a busy region would leave and return together. The computation of
// shares counts queued requests as demand instead.
//
// The previous service's ranking is reused if the tiers, waits and slowdowns are the same, as they often are for the apex.
// Services with a policy have their own costs and are always re-ranked.
func (p *planner) rank(s *Service, cost [][]core.Micros) [][]uint16 {
	by := make([]rankKey, len(s.Supply))
	for i, have := range s.Supply {
		by[i] = rankKey{have.precedence(), have.Wait, have.Slowdown}
		if have.failing() {
			by[i].tier = max(have.precedence(), Shaky.precedence())
		}
	}
	if !s.hasPolicy() && slices.Equal(by, p.ranked.by) {
		return p.ranked.cells
	}
	out := ranking{by: by, cells: make([][]uint16, len(p.in.Cells))}
	best := mincostflow.NewLeast(mincostflow.Nearest)
	for c := range p.in.Cells {
		out.cells[c] = order(by, cost[c], &best)
	}
	if !s.hasPolicy() {
		p.ranked = out
	}
	return out.cells
}

// maxCost caps costs at several days, so that tier, cost and region pack into one integer for fast comparison.
const maxCost core.Micros = 1<<40 - 1

// order returns the indices of up to [mincostflow.Nearest] regions that have the service, best first.
func order(by []rankKey, away []core.Micros, best *mincostflow.Least) []uint16 {
	for r, have := range by {
		if have.tier != Absent.precedence() {
			best.Add(uint64(have.tier)<<56 | uint64(max(0, min(away[r]+have.wait, maxCost)))<<16 | uint64(uint16(r)))
		}
	}
	return best.Take(nil)
}
