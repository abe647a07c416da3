package place

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions/internal/optional/spilling"
)

// SpareLastPods keeps the request from every region's last pod. It reports whether that leaves it a destination, and
// changes nothing if not.
func (s *Search) SpareLastPods(now time.Time) bool {
	req := *s.Request
	peers, countsPods := s.Places.Spill.(spilling.PodCounter)
	if countsPods {
		req.Not = slices.Concat(req.Not, peers.WithoutSparePod(&req))
	}
	local := s.Places.lister().Eligible(req)
	if rest := s.Fork(&req); len(local) < 2 && (!countsPods || !rest.CanSpill(now)) {
		return false
	}
	s.Request.Not = req.Not
	if len(local) == 1 {
		s.shunPods(local...)
	}
	return true
}
