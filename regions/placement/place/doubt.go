package place

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/evict"
	"github.com/rhumb-lb/rhumb/internal/routing/soonest"
)

// Ban rules out a destination at which the request has stalled. The request never returns there, whereas it may return to a pod
// that has only failed it.
func (s *Search) Ban(at Place) {
	s.leavesPeer = at.Pod == nil
	if s.leavesPeer {
		s.Exclude(at.Region.Region())
		return
	}
	s.banPods(at.PodID())
}

func (s *Search) banPods(pods ...core.PodID) { s.banned = slices.Concat(pods, s.banned) }

// local returns the query for the local pods. It excludes the banned pods, or all pods if the request must go to another region.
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

// Fork returns a separate search for req, which is a copy of this search's query. The same pods are banned.
func (s *Search) Fork(req *core.Query) Search {
	return Search{Places: s.Places, Query: req, banned: s.banned}
}

// ClaimSpare claims a free slot on a pod that shows no sign of a stall, or in another region, without waiting. It keeps within
// the spillover budgets, unless the request is leaving another region, where its first attempt still uses up budget. queued means
// that other requests are waiting here. The local pods are then left to them, but a slot in another region may still be claimed,
// because they may be unable to use it.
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

// claimSilentPod claims a pod that gets no new requests only because it is silent, if the request is about to time out in the
// queue and no pod is responding. That pod may just be busy, and would then serve a client that called it directly. A request
// that has set its own wait limit is refused instead.
func (s *Search) claimSilentPod(now time.Time) bool {
	lastMoment := s.Query.MaxWait == 0 && !s.deadline.IsZero() && s.deadline.Sub(now) <= lastChance
	if !lastMoment || s.podsWork(now) {
		return false
	}
	s.found.Pod = s.Places.Pool.ClaimSilent(now, s.local())
	return s.found.Pod != nil
}
