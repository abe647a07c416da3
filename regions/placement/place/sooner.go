package place

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/soonest"
	"github.com/rhumb-lb/rhumb/regions/caches/conversations"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
)

// This file gathers the facts from which package soonest chooses a region for a request that the local pods could serve.

// usualTargets is enough capacity for the spillover targets of most requests.
const usualTargets = 4

// mayChooseRegion reports whether the request may leave although the local pods could serve it. Only a request that can
// still be served here if the other region fails takes that risk.
func (s *Search) mayChooseRegion() bool {
	req := s.Query
	return s.mayLeave() && req.Replayable && req.State.Kind != core.StateResponse
}

// leaveOnArrival sends the request to another region if that would finish it sooner, and reports whether it has leased one. It
// compares the regions only once, before the request has tried a local pod.
func (s *Search) leaveOnArrival(now time.Time) bool {
	if s.comparedRegions {
		return false
	}
	s.comparedRegions = true
	if s.spills > 0 || !s.leaveIfSooner(now, 0, false) {
		return false
	}
	s.spills-- // the request keeps both of its attempts to overflow
	return true
}

// leaveQueueIfSooner sends a request that finds the local pods full to another region, if that would finish it sooner. It reports
// whether it has leased one.
func (s *Search) leaveQueueIfSooner(now time.Time, queue admit.QueueState) bool {
	if !s.maySpillNow(now) {
		return false
	}
	interval := s.Places.Pool.SlotInterval(s.Query.Model)
	if isNew := queue.Ahead > 0; isNew {
		return s.leaveIfSooner(now, time.Duration(queue.Ahead+1)*interval, true)
	}
	// A request at the front leaves only for a free slot: in another queue it would wait a second time. Its leaving shortens the
	// wait of all those behind it, so it counts as saving the whole queue's wait. The time that it has already waited corrects an
	// estimate that is missing or too low.
	return s.leaveIfSooner(now, max(time.Duration(max(1, queue.Waiting))*interval, now.Sub(s.begun)), false)
}

// leaveIfSooner tries to lease the region in which the request would finish soonest, given its wait for a local slot.
// It returns false if that is this region.
func (s *Search) leaveIfSooner(now time.Time, wait time.Duration, mayQueue bool) bool {
	choice := s.compare(now, wait, mayQueue)
	return choice.Region != nil && s.leaseChoice(now, choice)
}

// compare returns the region in which the request would finish soonest.
//
// Inlined, its variables would add to the deepest stack of a request.
//
//go:noinline
func (s *Search) compare(now time.Time, wait time.Duration, mayQueue bool) soonest.Choice {
	if s.Places.Spill == nil {
		return soonest.Choice{}
	}
	var targets []soonest.Region
	var areCurrent bool
	if s.mayChooseRegion() {
		targets, areCurrent = s.Places.Spill.Targets(now, s.Query, make([]soonest.Region, 0, usualTargets))
	}
	if len(targets) == 0 {
		s.countOnce(now, false)
		return soonest.Choice{}
	}
	req := soonest.Request{PromptBytes: s.Query.PromptBytes, MayQueue: mayQueue}
	home := soonest.Region{ID: s.Places.Region}
	s.describeCaches(now, &req, &home, targets)
	s.describeRoom(now, &req, &home, targets)
	if areCurrent { // an old list may name a region that is down, and trying that would cost more than waiting here
		home.Wait = wait
		s.describeLoad(now, &home, targets)
	}
	if req.Text.Bytes > 0 {
		soonest.MarkKeepers(req.Text, &home, targets)
	}
	s.countOnce(now, soonest.ReliesOnCache(&home, targets))
	s.describeOrigins(now, targets)
	choice, compared := soonest.Choose(&req, &home, targets, slices.Grow(s.compared[:0], 1+len(targets)))
	s.compared = compared
	if compared[0].Total() == 0 { // no region could gain anything, so the request's time was not estimated
		s.compared = compared[:0]
	}
	return choice
}

// Compared returns the estimates of the latest comparison of regions, if that has decided where the request went. The next
// comparison overwrites them.
func (s *Search) Compared() []soonest.Estimate { return s.compared }

// countOnce adds a request of the region's own clients to the traffic statistics for directors. Requests of low priority do not
// count, because directors move no clients for them.
func (s *Search) countOnce(now time.Time, reliesOnCache bool) {
	req, peers := s.Query, s.Places.Spill
	if s.counted || peers == nil || isSpilledIn(&req.Request) || req.NoSlot || req.Class < core.ClassNormal {
		return
	}
	s.counted = true
	peers.CountRequest(now, req, soonest.Sample{Network: core.TagOf(req.Client), CanForward: s.mayChooseRegion(), ReliesOnCache: reliesOnCache})
}

func (s *Search) describeCaches(now time.Time, req *soonest.Request, home *soonest.Region, targets []soonest.Region) {
	if len(s.Query.Prefix) == 0 {
		return
	}
	local := s.Places.Pool.CachedPrefix(now, *s.Query)
	req.BytesPerSecond = local.BytesPerSecond
	req.SharedUses = local.SharedUses
	home.Cached = local.Cached
	home.Continues = local.Longest.Continues
	home.Evicted = local.Evicted
	if !s.counted && conversations.Counts(&s.Query.Request) && s.Query.Class >= core.ClassNormal {
		longest := prefix.Longer(local.Longest, s.Places.Spill.SentBefore(now, s.Query, targets))
		s.text = s.Places.Pool.AskText(now, s.Query, longest)
	}
	req.Text = s.text
}

func (s *Search) describeLoad(now time.Time, home *soonest.Region, targets []soonest.Region) {
	req := s.Query
	if req.Streams && !home.Continues {
		home.Backlog = max(home.Backlog, s.Places.Pool.Backlog(now, req.Model, 0))
	}
	mayGain := func(t soonest.Region) bool { return t.IsHelper || t.HasCacheRoom || t.Cached > home.Cached }
	if home.Wait > 0 || home.Backlog > 0 || slices.ContainsFunc(targets, mayGain) {
		requests, count, service := s.Places.Pool.Occupancy(now, req.Model)
		home.Requests = float64(requests)
		home.Pods = float64(count)
		home.Service = service
		home.Speed, home.Crowding = s.Places.Pool.Speed(now, req.Model)
	}
}

// describeRoom adds the cache room that a long prompt needs, the room in each region, and where its conversation has moved.
func (s *Search) describeRoom(now time.Time, req *soonest.Request, home *soonest.Region, targets []soonest.Region) {
	if s.Query.Announced == 0 {
		return
	}
	advice := s.advice(now)
	req.Tokens, home.Room = advice.Tokens, advice.Home
	for i := range targets {
		target := &targets[i]
		for _, room := range advice.Rooms {
			if room.Region == target.ID {
				target.Room = room.Room
			}
		}
		target.HasCacheRoom = slices.Contains(advice.Roomy, target.ID)
		target.Barred = slices.Contains(advice.Avoided, target.ID)
		if target.ID == advice.Moved && !target.Continues { // another agent has sent the latest turn
			target.Cached, target.Continues = req.PromptBytes, true
		}
		target.HasConversation = target.ID == advice.Moved && s.mayFollow(now, &advice)
	}
	if advice.Held {
		req.IsHeld = true
		home.Backlog = conversations.LongestHold
	}
}

// describeOrigins rules out the regions that have just spilled over to this one, unless they are helpers, or have the request's
// conversation or cache room for it. It also subtracts each target's spilled-in requests from those sent to it, because requests
// that two regions merely exchange say nothing about which has more demand.
func (s *Search) describeOrigins(now time.Time, targets []soonest.Region) {
	senders := s.Places.SpilledIn.From(now, s.Query.Model)
	for i := range targets {
		target := &targets[i]
		if !target.IsHelper && !target.HasCacheRoom && !target.HasConversation && slices.Contains(senders, target.ID) {
			target.Barred = true
		}
		if target.Sent > 0 {
			target.Sent = max(0, target.Sent-float64(s.Places.SpilledIn.countFrom(s.Query.Model, target.ID)))
		}
	}
}

func (s *Search) leaseChoice(now time.Time, choice soonest.Choice) bool {
	if to := choice.Region; to.HasSlot || to.HasConversation {
		return s.leaseAt(now, to.ID, to.HasConversation, choice.Reason)
	}
	lease, ok := s.Places.Spill.Join(now, *s.Query, choice.Region.ID)
	if ok {
		s.forwarded = now
		s.leased(now, lease, choice.Reason)
	}
	return ok
}

// leaseAt tries to lease a slot in one of the request's targets.
func (s *Search) leaseAt(now time.Time, region core.RegionID, must bool, reason soonest.Reason) bool {
	req := *s.Query
	req.AllowedRegions = []core.RegionID{region}
	return s.leaseRegion(now, req, must, reason)
}
