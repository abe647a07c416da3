package spill

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// Beyond returns the request's targets in which it would not start within wait, given the round trip and their queues.
// It also reports whether any target is left. None is unless a director has just named it, since trying a region that is
// lost costs more than a short wait.
func (s *Spiller) Beyond(now time.Time, req regions.Request, wait time.Duration) (far []regions.ID, anyNearer bool) {
	if !s.Offered(now, now.Add(-lostPause), req) {
		return nil, false
	}
	row, _ := s.Row(now, nameOf(&req))
	for _, t := range s.scopeOf(&req).targets(&row) {
		if s.detour(t.Region, nameOf(&req)) < wait {
			anyNearer = true
		} else {
			far = append(far, t.Region)
		}
	}
	return far, anyNearer
}

// detour returns the delay that spilling over to a region adds to a request.
func (s *Spiller) detour(to regions.ID, model regions.ModelName) time.Duration {
	delay := s.rtt(to)
	if m := s.entryIn(to, model); m != nil {
		delay += m.Wait.Duration()
	}
	return delay
}
