package spill

import (
	"maps"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
)

// partOf returns one agent's share of a spillover budget, in whole slots. place is the agent's
// index, and the argument "of" is the number of agents. The remainder goes to the lowest indexes.
// Callers rotate the index by target, so that no agent gets every remainder.
func partOf(budget core.MilliSlots, place, of int) core.MilliSlots {
	if of <= 1 {
		return budget
	}
	whole := int(budget / 1000)
	return core.Slots((whole + of - 1 - place%of) / of)
}

// Divide updates the number of live agents in the region and this agent's index, which determine
// its share of each spillover budget. Call it periodically, off the request path. During a
// partition the shares may be too large; the target then rejects the excess.
func (s *Spiller) Divide(now time.Time) {
	agents := s.opts.Snapshot().Agents(s.opts.Region, now)
	place, known := slices.BinarySearch(agents, s.opts.Agent)
	of := len(agents)
	if !known {
		of++
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.index, s.agents = place, of
}

// Replan computes this region's spillover rows ([core.SpillRow]) locally, as a fallback, if all
// rows from directors have expired. Call it periodically, off the request path.
func (s *Spiller) Replan(now time.Time) {
	s.forgetRemoved(now)
	if !s.stale(now) {
		s.forgetOwnPlan(now)
		return
	}
	own := s.plan(now)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fallback, s.planned = own, now
	for _, row := range own {
		s.countLocked(now, row)
	}
}

// ownPlanKept is how long the locally computed rows are kept after directors return, for the models whose rows have not arrived
// yet. Directors send each row within 7 s.
const ownPlanKept = 8 * director.SpillEvery

// forgetOwnPlan drops the local rows once directors have replaced them. They would keep a removed name alive.
func (s *Spiller) forgetOwnPlan(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Sub(s.planned) >= ownPlanKept {
		s.fallback = nil
	}
}

// forgetRemoved frees what is kept for removed models and no longer has an effect.
func (s *Spiller) forgetRemoved(now time.Time) {
	isRemoved := s.opts.Names().WasRemoved
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.rows, func(m core.ModelName, row receivedRow) bool {
		return row.withdrawn && now.Sub(row.received) >= row.Lifetime && isRemoved(m)
	})
	maps.DeleteFunc(s.usage, func(to target, used *usage) bool { return used.inFlight == 0 && isRemoved(to.model) })
	maps.DeleteFunc(s.retention, func(to target, _ *prefix.Retention) bool { return isRemoved(to.model) })
}

// stale reports whether all spillover rows from directors have expired.
func (s *Spiller) stale(now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, row := range s.rows {
		if now.Sub(row.received) < row.Lifetime {
			return false
		}
	}
	return true
}

// plan runs the director's planner on this agent's snapshot. It plans only the cell for clients of
// unknown location, because spillover depends on where the source region is, not the client.
func (s *Spiller) plan(now time.Time) map[core.ModelName]core.SpillRow {
	snapshot, _ := roster.Project(s.opts.Snapshot(), s.followers(), nil, nil)
	in := director.Inputs{Snapshot: snapshot, Cells: []core.Cell{{ID: core.UnknownCell}}}
	in.Latency = latency.Estimates(in.Cells, latency.Places(in.Snapshot), s.opts.Trips())
	in.Verdicts = director.JudgeRelayed(in.Snapshot, now, RelayedFor)
	table, _ := director.Plan(in, now)
	out := map[core.ModelName]core.SpillRow{}
	for _, row := range director.SpillRows(table, in.Latency, s.opts.Region) {
		out[row.Model] = row
	}
	return out
}
