package spill

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
)

// Some requests are better off waiting here than in another region's queue. Here they can take the next opening at their hosted
// provider, or survive the loss of that region although they cannot be sent twice. A region is sent such requests only up to
// cautiousRounds per slot.
const cautiousRounds = 2

// Forward leases a region for a request that no local pod can serve, or returns false. The request may have to wait in that
// region's queue. Forward prefers a free slot, then the shortest queue, then a region that is drained or stopping, and last one
// without pods.
func (s *Spiller) Forward(now time.Time, req core.Query) (*place.QueueLease, bool) {
	scope := s.scopeOf(&req)
	scope.forwards = true
	s.mu.Lock()
	defer s.mu.Unlock()
	to, isFull := s.forwardLocked(now, scope)
	if to.Region == "" {
		return nil, false
	}
	lease := s.claimLocked(now, &to, scope)
	lease.mayWait = scope.holders.IsAble(to.Region) && !req.NoSlot
	return &place.QueueLease{SpillLease: lease, MayWait: lease.mayWait, IsFull: isFull}, true
}

// forwardLocked returns the target for [Spiller.Forward], or the zero value.
func (s *Spiller) forwardLocked(now time.Time, scope scope) (to core.SpillTarget, isFull bool) {
	req, candidates := scope.req, s.candidatesLocked(now, scope)
	if place.HasState(&req.Request) && len(candidates) > 0 { // related requests must reach one region, whatever the load
		return slices.MinFunc(candidates, s.byDistance), false
	}
	queues := scope.withQueues(candidates)
	if len(queues) == 0 {
		return s.chooseWithoutQueueLocked(now, scope, candidates), true
	}
	if free := s.chooseLocked(now, scope, false); free.Region != "" && !s.onlyReplacesLocked(scope, free) {
		return free, false
	}
	if s.holdsBackLocked(req, queues) {
		return core.SpillTarget{}, true
	}
	cost := func(t core.SpillTarget) int {
		if s.usageLocked(s.budgetOf(t.Region, nameOf(&req.Request))).hasJustRefused(now) {
			return math.MaxInt // it has few of this agent's requests because it refuses them, and would look idle
		}
		return s.roundsLocked(&req.Request, t.Region)
	}
	return slices.MinFunc(queues, func(a, b core.SpillTarget) int { return cmp.Compare(cost(a), cost(b)) }), true
}

// chooseWithoutQueueLocked chooses among regions that are not known to queue the request. It picks a target as for overflow, or
// else the first candidate that has not just refused a request.
func (s *Spiller) chooseWithoutQueueLocked(now time.Time, scope scope, candidates []core.SpillTarget) core.SpillTarget {
	if to := s.chooseLocked(now, scope, true); to.Region != "" {
		return to
	}
	for _, t := range candidates {
		if s.usageLocked(s.budgetOf(t.Region, nameOf(&scope.req.Request))).mayAsk(now, scope.req.Class, true) {
			return t
		}
	}
	return core.SpillTarget{}
}

// onlyReplacesLocked reports whether a request is within a target's budget only because another has left its queue.
func (s *Spiller) onlyReplacesLocked(scope scope, t core.SpillTarget) bool {
	return t.Budget == 0 && scope.holders.IsAble(t.Region) && s.roundsLocked(&scope.req.Request, t.Region) > 0
}

// byDistance orders regions by their locations, which unlike measured round trips do not vary.
func (s *Spiller) byDistance(a, b core.SpillTarget) int {
	return cmp.Or(cmp.Compare(s.distance(a.Region), s.distance(b.Region)), cmp.Compare(a.Region, b.Region))
}

func (s *Spiller) distance(to core.RegionID) core.Micros {
	fleet := s.opts.Snapshot()
	here, there := fleet.Region(s.opts.Region), fleet.Region(to)
	if here == nil || there == nil {
		return 0
	}
	return latency.Estimate(here.Location, there.Location)
}

// roundsLocked returns this agent's requests per slot in a region, rounded down. It leaves out those of low priority if req would
// be served before them.
func (s *Spiller) roundsLocked(req *core.Request, region core.RegionID) int {
	used := s.usageLocked(s.budgetOf(region, nameOf(req)))
	ahead := used.inFlight
	if req.Class >= core.ClassNormal {
		ahead -= used.lowInFlight
	}
	return int(ahead / s.slotsIn(region, req))
}

// slotsIn returns a region's slots for a request's model, and at least one.
func (s *Spiller) slotsIn(region core.RegionID, req *core.Request) core.MilliSlots {
	if m := s.entryIn(region, nameOf(req)); m != nil {
		return max(core.Slots(1), m.Slots)
	}
	return core.Slots(1)
}

// isCautious reports whether [cautiousRounds] applies to a request.
func isCautious(req *core.Query) bool {
	goesAtOnce := req.Replayable || req.NoSlot || place.IsDuplex(&req.Request)
	return req.LastResort != nil || !goesAtOnce
}

// holdsBackLocked reports whether the request should wait here for now, because the regions in queues have reached
// [cautiousRounds].
func (s *Spiller) holdsBackLocked(req *core.Query, queues []core.SpillTarget) bool {
	if req.LastResort != nil && len(queues) > 0 {
		var room core.MilliSlots // only requests with a last resort count, or a batch job could keep them out of every queue
		for _, t := range queues {
			room += cautiousRounds*s.slotsIn(t.Region, &req.Request) - s.usageLocked(s.budgetOf(t.Region, nameOf(&req.Request))).withResort
		}
		return room <= 0
	}
	if !isCautious(req) || len(queues) < 2 {
		return false
	}
	return !slices.ContainsFunc(queues, func(t core.SpillTarget) bool {
		return !s.hasPods(t.Region, req) || s.roundsLocked(&req.Request, t.Region) < cautiousRounds
	})
}

func (s *Spiller) hasPods(region core.RegionID, req *core.Query) bool {
	return roster.HasPods(s.followers(), s.opts.Snapshot().Region(region), nameOf(&req.Request))
}

// withQueues returns the candidates that are known to be able to serve the request, and would queue it. The others get requests
// only for free slots.
func (c scope) withQueues(candidates []core.SpillTarget) []core.SpillTarget {
	return slices.DeleteFunc(slices.Clone(candidates), func(t core.SpillTarget) bool { return !c.holders.IsAble(t.Region) })
}

// candidatesLocked returns the regions to which a request could be forwarded: the directors' targets or, if none is usable, the
// other regions that have the model, such as drained ones.
func (s *Spiller) candidatesLocked(now time.Time, scope scope) []core.SpillTarget {
	req, same := scope.req, s.sameAs(*scope.req)
	row, isPlanned := s.rowLocked(now, nameOf(&req.Request))
	var targets, serving, podless []core.SpillTarget
	for _, t := range scope.targets(&row) {
		if same(t.Region) && !s.failedLocked(t.Region, now) {
			targets = append(targets, t)
		}
	}
	if len(targets) > 0 {
		return targets
	}
	// A request that takes no slot cannot wait, so it does not rely on the plan, which shows a drain before the region's status
	// does.
	planFindsNone := isPlanned && len(row.Targets) == 0 && !req.NoSlot
	for peer := range s.holdersOf(now, scope) {
		isPaused := s.failedLocked(peer.ID, now) && !req.NoSlot // it may just have restarted
		switch t := (core.SpillTarget{Region: peer.ID, Endpoint: peer.Endpoints[0]}); {
		case !same(peer.ID), isPaused:
		case !s.hasPods(peer.ID, req):
			podless = append(podless, t)
		case peer.Draining, peer.Stopping, !planFindsNone: // otherwise directors consider it lost
			serving = append(serving, t)
		}
	}
	slices.SortFunc(serving, s.byDistance)
	slices.SortFunc(podless, s.byDistance)
	mayFallBack := place.IsDuplex(&req.Request) && req.MaxWait > 0 // it cannot fall back once it has been sent
	awaitsPodsHere := scope.holders.IsAble(s.opts.Region) || mayFallBack || req.LastResort != nil
	skipsPodless := awaitsPodsHere && !req.NoSlot // such a region may just have got a pod, and answers a NoSlot request at once
	if len(serving) > 0 || skipsPodless {
		return serving
	}
	return scope.withQueues(podless)
}

// holdersOf yields the other regions that can serve a request, unless they are ruled out or have long been silent.
func (s *Spiller) holdersOf(now time.Time, scope scope) iter.Seq[*core.Region] {
	return func(yield func(*core.Region) bool) {
		for _, id := range scope.holders.Regions() {
			peer := scope.fleet.Region(id)
			if id != s.opts.Region && !slices.Contains(scope.req.ExcludedRegions, id) && MayBeUp(peer, now) && !yield(peer) {
				return
			}
		}
	}
}

// Expects reports whether [Spiller.Forward] will later have a region for a request: one is working
// through earlier requests, or its agent is restarting.
func (s *Spiller) Expects(now time.Time, req core.Query) bool {
	scope := s.scopeOf(&req)
	scope.forwards = true
	s.mu.Lock()
	defer s.mu.Unlock()
	for peer := range s.holdersOf(now, scope) {
		isLeaving := peer.Stopping || peer.Draining
		hasClosed := now.Sub(s.linkLocked(peer.ID).failed) < RelayedFor // unlike one that is up, and refuses the request
		if isLeaving && hasClosed && s.hasPods(peer.ID, &req) {
			return true
		}
	}
	// A region counts even if it has room by now, because the queue notices that only at its next poll.
	isWorking := func(t core.SpillTarget) bool {
		return s.hasPods(t.Region, &req) && s.usageLocked(s.budgetOf(t.Region, nameOf(&req.Request))).inFlight > 0
	}
	return isCautious(&req) && slices.ContainsFunc(scope.withQueues(s.candidatesLocked(now, scope)), isWorking)
}

// HasRoom reports whether a target has a free slot for the request.
func (s *Spiller) HasRoom(now time.Time, req core.Query) bool {
	row, _ := s.Row(now, nameOf(&req.Request))
	for _, t := range s.scopeOf(&req).targets(&row) {
		if t.Budget > 0 {
			return true
		}
	}
	return false
}
