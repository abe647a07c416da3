package place

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/soonest"
	"github.com/rhumb-lb/rhumb/regions/caches/conversations"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
)

// A request with a long prompt needs room in a prefix cache before it looks for a slot. It waits for that room in a separate
// section of the queue, so that it neither delays short requests nor makes them spill over.

// Announce tells the pool of the request's need for room in a cache, and reports whether it has such a need. Call it after
// [Search.Begin]. If it reports true:
//
//   - Queue the request for [core.ForCache] with [Search.TryRoom].
//   - Go on with [Search.Try], unless TryRoom has found a destination or claimed the last resort.
//   - Call [Search.Conclude] in any case.
func (s *Search) Announce(now time.Time) bool {
	return conversations.Counts(&s.Query.Request) && s.announce(now)
}

func (s *Search) announce(now time.Time) bool {
	if s.Futile() {
		return false
	}
	req := s.local()
	if s.mayQueueHere() {
		req.From = ""
	}
	s.announced = cmp.Or(s.announced, now)
	s.Query.Announced = s.Places.Pool.AnnounceTurn(now, req)
	return s.Query.Announced != 0
}

// TryRoom implements [admit.Try]. It returns Done once the request has room here, or has a destination elsewhere.
func (s *Search) TryRoom(now time.Time, queue admit.QueueState) admit.TryResult {
	if queue.Behind {
		return admit.Wait
	}
	advice := s.advice(now)
	s.known = true
	isDue := s.spills == 0 || now.Sub(s.lastSpill) >= spillRetryInterval
	var choice soonest.Choice
	if s.mayFollow(now, &advice) || isDue && len(advice.Roomy) > 0 {
		choice = s.compare(now, 0, false)
	}
	switch {
	case choice.Region != nil && isDue && s.leaseChoice(now, choice):
		return admit.Done
	case choice.Region != nil && choice.Region.HasConversation && queue.MayHold:
		return admit.Hold
	case advice.Held && queue.Overflow && s.resort(now):
		return admit.Done
	case advice.Held && !s.mustLeave(now):
		return admit.Hold
	default:
		s.begun = now
		return admit.Done
	}
}

// mayFollow reports whether the request's conversation has moved to another region, and the request may still wait for a slot
// there. At least half of its wait limit is kept for the local pods.
func (s *Search) mayFollow(now time.Time, advice *conversations.Advice) bool {
	return advice.Moved != "" && now.Sub(s.announced) <= min(conversations.SlotPatience, s.limit/2)
}

// mustLeave reports whether a request should not wait for the local pods, because they fail or are about to stop.
func (s *Search) mustLeave(now time.Time) bool {
	if s.Places.Emptying != nil && s.Places.Emptying.Load() {
		return true
	}
	areOut := s.podsFail(now) || !s.Places.Pool.HasPodInRotation(s.Query.Model)
	return areOut && s.Places.hasTarget(now, s.Query)
}

// Conclude withdraws the need that [Search.Announce] has reported, and tells the pool which region the request went to, if any.
func (s *Search) Conclude(now time.Time) {
	var movedTo core.RegionID
	if s.found.Region != nil {
		movedTo = s.found.Region.Region()
	}
	s.Places.Pool.ConcludeTurn(now, s.Query, movedTo)
	s.Query.Announced = 0
}

func (s *Search) advice(now time.Time) conversations.Advice {
	req := s.Query
	var targets []conversations.Target
	if s.mayChooseRegion() {
		targets = s.Places.Spill.Rooms(now, req)
	}
	return s.Places.Pool.AdviseTurn(now, req, targets)
}

// avoided returns the regions to which the request must not overflow: those that it excludes, those that are spilling over to
// this one, and those that the pool advises against because of their caches.
func (s *Search) avoided(now time.Time) []core.RegionID {
	var ruledOut []core.RegionID
	if s.Query.Announced != 0 {
		ruledOut = s.advice(now).Avoided
	}
	return slices.Concat(s.Query.ExcludedRegions, s.Places.SpilledIn.From(now, s.Query.Model), ruledOut)
}
