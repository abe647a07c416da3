package place

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/admit"
	"github.com/rhumb-lb/rhumb/regions/internal/spilling"
)

// spillIfSooner tries to lease a region in which the request would start sooner than on the full local pods, although
// their queue does not overflow. Only a request that can still be served here if that region fails takes the risk.
func (s *Search) spillIfSooner(now time.Time, line admit.Line) bool {
	pods := s.Places.waits()
	req := *s.Request
	isFree := s.mayLeave() && req.Replayable && req.State.Kind != regions.StateResponse
	if pods == nil || !isFree || s.spills >= spillTries {
		return false
	}
	// A request that leaves shortens the wait of all others, so the whole queue counts. The wait so far corrects an
	// estimate that is missing or too low.
	queued := max(line.Waiting, line.Ahead+1)
	wait := max(time.Duration(queued)*pods.SlotInterval(req.Model), now.Sub(s.begun))
	if len(req.Prefix) > 0 { // another region would have to read what is cached here
		if local := pods.Caches(now, req); local.BytesPerSecond > 0 {
			wait -= time.Duration(float64(local.Cached) / local.BytesPerSecond * float64(time.Second))
		}
	}
	far, anyNearer := spilling.Detours(s.Places.Spill).Beyond(now, req, wait)
	if !anyNearer {
		return false
	}
	req.Not = slices.Concat(s.avoided(now), far)
	return s.leaseRegion(now, req, false)
}
