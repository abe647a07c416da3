package place

import (
	"slices"
	"time"
)

// SpareLastPods keeps the request from every region's last pod. It reports whether that leaves it a destination, and
// changes nothing if not.
func (s *Search) SpareLastPods(now time.Time) bool {
	req := *s.Query
	if peers := s.Places.Spill; peers != nil {
		req.Not = slices.Concat(req.Not, peers.WithoutSparePod(&req))
	}
	local := s.Places.Pool.Eligible(req)
	if rest := s.Fork(&req); len(local) < 2 && !rest.CanSpill(now) {
		return false
	}
	s.Query.Not = req.Not
	if len(local) == 1 {
		s.shunPods(local...)
	}
	return true
}
