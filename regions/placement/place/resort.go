package place

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/soonest"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// resort ends the search if the request's [core.LastResort] has room. Before it sends the request there, it tries each spillover
// target once, even one whose budget is spent: a budget is only a share of the slots that were free a moment ago.
func (s *Search) resort(now time.Time) (done bool) {
	last := s.Query.LastResort
	if last == nil {
		return false
	}
	if !last.Ready(now) {
		if now.Sub(s.lastSpill) >= spillRetryInterval {
			s.asked = nil // those regions may have room by the time that the wait is over
		}
		return s.inOvertime(now) && s.claimResort(now) // a provider that has stopped responding is not ready, but may have room
	}
	if s.Places.Spill != nil && s.askNextRegion(now) {
		return true
	}
	return s.claimResort(now)
}

func (s *Search) claimResort(now time.Time) bool {
	s.resorted = s.Query.LastResort.Claim(now)
	if s.resorted {
		s.refusal = pool.NoPod
	}
	return s.resorted
}

func (s *Search) askNextRegion(now time.Time) bool {
	req := *s.Query
	req.ExcludedRegions = slices.Concat(req.ExcludedRegions, s.asked)
	lease, ok := s.Places.Spill.Spill(now, req, true)
	if !ok {
		lease, ok = s.askLastCopy(now, req)
	}
	if ok {
		s.known, s.found, s.lastSpill = true, Place{Region: lease}, now
		s.reason = soonest.QueueOverflow
		if s.none {
			s.reason = soonest.NoLocalPod
		}
		s.asked = append(s.asked, lease.Region())
	}
	return ok
}

// Resorted reports whether the search has ended by claiming the request's [core.LastResort].
func (s *Search) Resorted() bool { return s.resorted }

// resortState is what a search remembers for [Search.resort].
type resortState struct {
	asked    []core.RegionID
	resorted bool
}
