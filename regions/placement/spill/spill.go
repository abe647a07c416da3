// Package spill chooses a peer region for requests that leave this one. It follows the
// directors' latest spillover rows. A row ([core.SpillRow]) lists, for one model, the target
// regions and the budget of each: the number of slots that this region may use there. If the rows
// expire, it runs the same planner on the agent's own view of the fleet.
//
// These files choose among the targets:
//
//   - targets.go: the targets that a request's geography and key allow.
//   - compare.go: each target's load and caches, for package soonest.
//   - link.go and uploads.go: whether the link to each target works, and how fast it is.
//   - weights.go: the targets that have other model weights, and so get only requests that this region cannot serve.
//   - forward.go: the region in whose queue a request waits if no local pod can serve it.
//   - followers.go: the targets of a follower. That is an adapter or an idle model, which has no row of its own and uses that of
//     another model, its leader.
package spill

import (
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
	"github.com/rhumb-lb/rhumb/internal/routing/soonest"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
)

// Options configures a [Spiller]. All fields but Followers and Prefixes are required.
type Options struct {
	// Region and Agent identify the local agent.
	Region core.RegionID
	Agent  core.AgentID
	// Snapshot returns the agent's view of the fleet. It must not block.
	Snapshot func() core.Snapshot
	// Names returns the fleet's models, and the regions that have each. It must not block.
	Names func() *names.Table
	// Followers returns the names that regions serve without an entry in their statuses. It must not block.
	Followers func() *roster.Index
	// Trips returns the measured RTTs between regions.
	Trips func() []core.Trip
	// Prefixes, if not nil, records which prompts each region was sent.
	Prefixes *prefix.Index
}

// Spiller leases slots in peer regions. It is safe for concurrent use, and has no clock or
// goroutines.
//
// A row's budgets are divided among the region's agents. A budget derives from the target's free
// capacity, so spilled requests that were already running there when the row was computed do not
// count against it.
type Spiller struct {
	opts Options

	mu        sync.Mutex
	rows      map[core.ModelName]receivedRow
	heard     time.Time                        // when the latest row arrived, which confirms the others
	fallback  map[core.ModelName]core.SpillRow // fallback rows computed locally
	planned   time.Time                        // when those were computed
	links     map[core.RegionID]*link
	usage     map[target]*usage
	retention map[target]*prefix.Retention
	index     int // this agent's index among the region's live agents
	agents    int // number of live agents; 0 before Divide

	traffic      map[core.ModelName]*soonest.Traffic // of the models in the agent's last status
	otherWeights map[target]bool                     // cached results of hasOtherWeightsLocked, cleared with each status
}

type receivedRow struct {
	core.SpillRow
	received time.Time
	failover failoverPeak
	// withdrawn is set once directors no longer plan for the model. Names that followed it keep using the row until their new
	// leader is known.
	withdrawn bool
}

type target struct {
	region core.RegionID
	model  core.ModelName
}

// New returns a Spiller with no spillover targets. [Spiller.Heard] supplies them.
func New(o Options) *Spiller {
	return &Spiller{
		opts: o, rows: map[core.ModelName]receivedRow{},
		usage: map[target]*usage{}, retention: map[target]*prefix.Retention{}, links: map[core.RegionID]*link{},
		otherWeights: map[target]bool{},
	}
}

// Heard stores a spillover row received from a director. Directors compute the same plan, so the
// latest row wins regardless of its sender. One without a lifetime withdraws the model's row.
func (s *Spiller) Heard(now time.Time, row core.SpillRow) {
	if row.Source != s.opts.Region {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	last := s.rows[row.Model]
	if s.heard = now; row.Lifetime == 0 {
		last.withdrawn = true
		s.rows[row.Model] = last
		return
	}
	s.rows[row.Model] = receivedRow{SpillRow: row, received: now, failover: last.failover.with(now, &row)}
	s.countLocked(now, row)
}

// countLocked updates, for each target, the usage that a new row already accounts for.
func (s *Spiller) countLocked(now time.Time, row core.SpillRow) {
	for _, t := range slices.Concat(row.Targets, row.Further) {
		s.usageLocked(s.budgetOf(t.Region, row.Model)).count(now)
	}
}

// Spill leases a slot in the first target with budget left, or returns false. A later target is
// preferred if it was sent more of the request's prompt, so that a conversation returns to the
// region that has it cached. If must is set (no local pod can serve the request) and all budgets
// are spent, it picks the target that is proportionally least over budget; a full region rejects
// the request before starting it. A resumed request goes only to regions with the same model
// fingerprint.
func (s *Spiller) Spill(now time.Time, req core.Query, must bool) (place.SpillLease, bool) {
	scope := s.scopeOf(&req)
	s.mu.Lock()
	defer s.mu.Unlock()
	to := s.chooseLocked(now, scope, must)
	if to.Region == "" {
		return nil, false
	}
	return s.claimLocked(now, &to, scope), true
}

// chooseLocked returns the target for [Spiller.Spill], or the zero value.
func (s *Spiller) chooseLocked(now time.Time, scope scope, must bool) core.SpillTarget {
	req, same := scope.req, s.sameAs(*scope.req)
	row, _ := s.rowLocked(now, nameOf(&req.Request))
	var best, least core.SpillTarget // Region is empty until one is found
	cached := 0                      // prompt bytes that best probably has
	var over core.MilliSlots         // load of least, in permille of its budget
	for i, t := range scope.targets(&row) {
		if !same(t.Region) || s.failedLocked(t.Region, now) || !s.usageLocked(s.budgetOf(t.Region, nameOf(&req.Request))).mayAsk(now, req.Class, must) {
			continue
		}
		would := s.usageLocked(s.budgetOf(t.Region, nameOf(&req.Request))).withOneMore()
		budget := partOf(t.Budget, s.index+i, s.agents)
		if would <= budget {
			if n := s.opts.Prefixes.Find(now, holder(t.Region), &req.Request).Whole.Bytes; best.Region == "" || n > cached {
				best, cached = t, n
			}
			continue
		}
		if share := would * 1000 / max(1, budget); least.Region == "" || share < over {
			least, over = t, share
		}
	}
	if best.Region == "" && must {
		return least
	}
	return best
}

// holder returns a region's name in the prefix index, which also holds pod IDs.
func holder(id core.RegionID) string { return "region " + string(id) }

// HasTarget reports whether the request may be sent to some reachable region, even if
// that region is full at the moment.
func (s *Spiller) HasTarget(now time.Time, req core.Query) bool {
	same, scope := s.sameAs(req), s.scopeOf(&req)
	s.mu.Lock()
	defer s.mu.Unlock()
	row, _ := s.rowLocked(now, nameOf(&req.Request))
	for _, t := range scope.targets(&row) {
		if same(t.Region) && !s.failedLocked(t.Region, now) {
			return true
		}
	}
	return false
}

// sameAs returns a filter for regions that can resume req: those whose latest status shows its
// fingerprint on all of the model's pods.
func (s *Spiller) sameAs(req core.Query) func(core.RegionID) bool {
	if req.Fingerprint == (core.Fingerprint{}) {
		return func(core.RegionID) bool { return true }
	}
	reports, followers := s.opts.Snapshot().Reports, s.followers()
	return func(id core.RegionID) bool {
		return slices.ContainsFunc(reports, func(r core.Report) bool {
			if r.Status.Region != id {
				return false
			}
			m := followers.Entry(id, r.Status.Models, nameOf(&req.Request))
			return m != nil && m.Fingerprint == req.Fingerprint
		})
	}
}

// Row returns the spillover row in effect for a model.
func (s *Spiller) Row(now time.Time, m core.ModelName) (core.SpillRow, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.rowLocked(now, m)
}

func (s *Spiller) rowLocked(now time.Time, m core.ModelName) (core.SpillRow, bool) {
	if row, ok := s.directedLocked(now, m); ok {
		return row, true
	}
	if row, ok := s.fallback[m]; ok {
		return row, true
	}
	return s.deriveRow(m, func(leader core.ModelName) (core.SpillRow, bool) {
		row, ok := s.fallback[leader]
		return row, ok
	})
}

// directedLocked returns a model's row as directors have planned it, unless that has expired.
func (s *Spiller) directedLocked(now time.Time, m core.ModelName) (core.SpillRow, bool) {
	if row, ok := s.receivedLocked(now, m); ok {
		return row, true
	}
	return s.deriveRow(m, func(leader core.ModelName) (core.SpillRow, bool) {
		row := s.rows[leader]
		return row.SpillRow, now.Sub(row.received) < row.Lifetime
	})
}

// receivedLocked returns the row that a director has sent for a model, unless it has expired or been withdrawn.
func (s *Spiller) receivedLocked(now time.Time, m core.ModelName) (core.SpillRow, bool) {
	row := s.rows[m]
	return row.SpillRow, !row.withdrawn && now.Sub(row.received) < row.Lifetime
}

// Knows reports whether any region has or recently had the model. Directors send
// a row for every model that is not a follower, and unlike a withdrawn row, an expired one shows that the model exists.
func (s *Spiller) Knows(m core.ModelName) bool {
	if s.followers().Knows(m) {
		return true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	row, heard := s.rows[m]
	isPlanned := heard && !row.withdrawn
	_, own := s.fallback[m]
	return isPlanned || own
}

// Out returns, per model, the slots that this agent uses in peer regions for requests that would run here if there were more
// local pods.
func (s *Spiller) Out() map[core.ModelName]core.MilliSlots {
	return s.sum(func(x *usage) core.MilliSlots { return x.out })
}

// LowOut returns the part of [Spiller.Out] that has low priority.
func (s *Spiller) LowOut() map[core.ModelName]core.MilliSlots {
	return s.sum(func(x *usage) core.MilliSlots { return x.lowOut })
}

func (s *Spiller) sum(load func(*usage) core.MilliSlots) map[core.ModelName]core.MilliSlots {
	s.mu.Lock()
	defer s.mu.Unlock()
	sum := map[core.ModelName]core.MilliSlots{}
	for k, x := range s.usage {
		if load(x) > 0 {
			sum[k.model] += load(x)
		}
	}
	return sum
}

// Diverted returns this agent's share of the load that directors send to other regions for lack of
// pods here, per model. The shares of a region's agents add up to the whole.
func (s *Spiller) Diverted(now time.Time) map[core.ModelName]core.MilliSlots {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := map[core.ModelName]core.MilliSlots{}
	for m, row := range s.rows {
		if row.Diverted > 0 && !row.withdrawn && now.Sub(row.received) < row.Lifetime {
			out[m] = row.Diverted / core.MilliSlots(max(1, s.agents))
		}
	}
	return out
}
