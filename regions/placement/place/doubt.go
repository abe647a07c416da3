package place

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/evict"
	"github.com/rhumb-lb/rhumb/internal/routing/soonest"
)

// Ban rules out a destination that the request leaves as stalled. Unlike one that has only failed it, that is never
// tried again.
func (s *Search) Ban(at Place) {
	s.leavesPeer = at.Pod == nil
	if s.leavesPeer {
		s.Exclude(at.Region.Region())
		return
	}
	s.banPods(at.PodID())
}

func (s *Search) banPods(pods ...core.PodID) { s.banned = slices.Concat(pods, s.banned) }

// local returns the request to offer to the local pods.
func (s *Search) local() core.Query {
	req := *s.Query
	if s.banned != nil {
		req.Tried = slices.Concat(req.Tried, s.banned)
	}
	if s.isElsewhere() {
		req.Pods = []core.PodID{}
	}
	return req
}

// Fork returns the search for req, which is a copy of the request.
func (s *Search) Fork(req *core.Query) Search {
	return Search{Places: s.Places, Query: req, banned: s.banned}
}

// ClaimSpare claims a free slot at a destination that is under no suspicion, without waiting. It keeps within the spillover
// budgets, unless the request leaves another region, whose budget it still holds. queued means that requests wait here.
// They have first call on the local pods, but may be unable to use a slot in another region.
func (s *Search) ClaimSpare(now time.Time, queued bool) Place {
	s.Begin(now)
	first := func() bool { return !queued && s.claimWorkingPod(now) }
	second := func() bool { return s.mayLeave() && s.spillTo(now, s.leavesPeer, s.leaves, soonest.LocalTrouble) }
	if s.leaves {
		first, second = second, first
	}
	if first() || second() {
		return s.found
	}
	return Place{}
}

// spareTries bounds the pods that are examined, since all of a large pool may be silent.
const spareTries = 3

func (s *Search) claimWorkingPod(now time.Time) bool {
	req := s.local()
	for range spareTries {
		lease, _ := s.Places.Pool.Claim(now, req)
		if lease == nil {
			return false
		}
		if lease.Condition(now).Health == evict.Working {
			s.found = Place{Pod: lease}
			return true
		}
		lease.Done(now, core.Outcome{End: core.EndNotStarted})
		req.Tried = append(slices.Clip(req.Tried), lease.Pod().ID)
	}
	return false
}

// claimSilentPod claims a pod that is kept from new requests only by its silence, if the request is about to be refused
// and no pod works. That pod may just be busy, and would then serve a direct client. A request that has set its own wait
// prefers the refusal.
func (s *Search) claimSilentPod(now time.Time) bool {
	lastMoment := s.Query.MaxWait == 0 && !s.deadline.IsZero() && s.deadline.Sub(now) <= lastChance
	if !lastMoment || s.podsWork(now) {
		return false
	}
	s.found.Pod = s.Places.Pool.ClaimSilent(now, s.local())
	return s.found.Pod != nil
}
