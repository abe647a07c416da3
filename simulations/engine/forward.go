package engine

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
)

// queueGrant is the state of a request that waits in this region's queue because its own region cannot serve it.
type queueGrant struct {
	granted bool
	over    bool          // the queue has refused it
	age     time.Duration // when it was forwarded
	maxWait time.Duration // what is left of its timeout, or 0 if it has none
}

// Forward leases the region in which a request that no local pod can serve takes its turn.
func (o overflow) Forward(now time.Time, req core.Query) (*place.QueueLease, bool) {
	lease, ok := o.Spiller.Forward(now, req)
	if ok {
		lease.SpillLease = o.watch(now, &req, lease.SpillLease, true)
	}
	return lease, ok
}

// Join leases a place in the queue of a region that has a shorter one.
func (o overflow) Join(now time.Time, req core.Query, region core.RegionID) (*place.QueueLease, bool) {
	lease, ok := o.Spiller.Join(now, req, region)
	if ok {
		lease.SpillLease = o.watch(now, &req, lease.SpillLease, true)
	}
	return lease, ok
}

// modelNames returns the fleet's table. A drill's regions are configured with their models, and keep them.
func (w *World) modelNames() *names.Table {
	if w.nameTable != nil {
		return w.nameTable
	}
	var agents []names.Source
	for _, id := range slices.Sorted(maps.Keys(w.byName)) {
		own := &listing.Listing{}
		for _, m := range w.byName[id].spec.Models {
			own.Models = append(own.Models, listing.Model{Name: m.Name})
		}
		agents = append(agents, names.Source{Region: id, Listing: own, Described: true})
	}
	w.nameTable = names.Build(names.Sources{Agents: agents}, w.clock.Time())
	return w.nameTable
}

// askForTurn returns the turn that the current attempt gets in the other region. Overflow gets none.
func (s *exchange) askForTurn() queueGrant {
	if lease, ok := s.spillLease.(*place.QueueLease); !ok || !lease.MayWait {
		return queueGrant{}
	}
	turn := queueGrant{granted: true, age: s.began.Sub(s.begun)}
	if s.search.BusyWait == 0 || s.search.Expired(s.began) {
		limit := s.agent.local.QueueLimits().WaitLimit(s.req.Request)
		turn.maxWait = cmp.Or(s.search.Queued(s.began, limit).MaxWait, limit)
	}
	return turn
}

// busyWait returns how long the request may wait here while its pods are working, or zero if it has a timeout.
func (s *exchange) busyWait() time.Duration {
	limit := s.agent.local.QueueLimits().BusyWaitLimit(s.req.Request)
	if hasRun := s.req.Fingerprint != (core.Fingerprint{}); hasRun {
		return limit
	}
	return max(0, limit-s.turn.age)
}
