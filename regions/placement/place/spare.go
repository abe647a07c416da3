package place

import (
	"slices"
	"time"
)

// AvoidLastPods keeps a request that may crash its pod away from every region's last pod. It reports whether that leaves the
// request a destination, and changes nothing if not.
func (s *Search) AvoidLastPods(now time.Time) bool {
	req := *s.Query
	if peers := s.Places.Spill; peers != nil {
		req.ExcludedRegions = slices.Concat(req.ExcludedRegions, peers.WithoutSparePod(&req))
	}
	local := s.Places.Pool.Eligible(req)
	if rest := s.Fork(&req); len(local) < 2 && !rest.CanSpill(now) {
		return false
	}
	s.Query.ExcludedRegions = req.ExcludedRegions
	if len(local) == 1 {
		s.banPods(local...)
	}
	return true
}
