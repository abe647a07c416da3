package engine

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/proxy/place"
	"github.com/rhumb-lb/rhumb/simulations"
)

// guestTurn is the state of a request that waits in this region's queue because its own region cannot serve it.
type guestTurn struct {
	granted bool
	over    bool          // the queue has refused it
	age     time.Duration // when it was forwarded
	maxWait time.Duration // what is left of its timeout, or 0 if it has none
}

// Forward leases the region in which a request that no local pod can serve takes its turn.
func (o overflow) Forward(now time.Time, req regions.Request) (place.SpillLease, bool) {
	lease, ok := o.Spiller.Forward(now, req)
	if !ok {
		return nil, false
	}
	return o.watch(now, &req, lease, true), true
}

// holders implements spill.Options.Holders. A drill's regions are configured with their models, and keep them.
func (w *World) holders(req *regions.Request, allows func(regions.ID) bool) (able, unable []regions.ID) {
	for _, r := range w.regions {
		hasModel := slices.ContainsFunc(r.spec.Models, func(m simulations.Model) bool { return m.Name == req.Model })
		if hasModel && allows(r.spec.Name) {
			able = append(able, r.spec.Name)
		} else {
			unable = append(unable, r.spec.Name)
		}
	}
	return able, unable
}

// askForTurn returns the turn that the current attempt gets in the other region. Overflow gets none.
func (s *exchange) askForTurn() guestTurn {
	lease, ok := s.spillLease.(interface{ Turn() (mayWait, isFull bool) })
	if !ok {
		return guestTurn{}
	}
	if mayWait, _ := lease.Turn(); !mayWait {
		return guestTurn{}
	}
	turn := guestTurn{granted: true, age: s.began.Sub(s.begun)}
	if s.search.BusyWait == 0 || s.search.Expired(s.began) {
		limit := s.agent.admit.WaitLimit(s.req)
		turn.maxWait = cmp.Or(s.search.Queued(s.began, limit).MaxWait, limit)
	}
	return turn
}

// busyWait returns how long the request may wait here while its pods are working, or zero if it has a timeout.
func (s *exchange) busyWait() time.Duration {
	limit := s.agent.admit.BusyWaitLimit(s.req)
	if hasRun := s.req.Same != (regions.Fingerprint{}); hasRun {
		return limit
	}
	return max(0, limit-s.turn.age)
}
