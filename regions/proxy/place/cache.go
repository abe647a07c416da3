package place

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/internal/kvcache"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// cacheEstimator is a Pool that estimates what its pods have cached.
type cacheEstimator interface {
	Caches(now time.Time, req regions.Request) kvcache.Local
}

var _ cacheEstimator = (*pool.Pool)(nil)

// cacheComparer is a Spiller that knows whether another region's caches serve a request better.
type cacheComparer interface {
	Warmer(now time.Time, req regions.Request, local *kvcache.Local) (regions.ID, bool)
}

// followCache tries to lease the peer region whose cache serves the request better than the local pods.
// It tries once, and only for a request that can still be served here if that region fails.
func (s *Search) followCache(now time.Time) bool {
	if s.comparedCaches || len(s.Request.Prefix) == 0 {
		return false
	}
	s.comparedCaches = true
	estimator, estimates := s.Places.Pool.(cacheEstimator)
	comparer, compares := s.Places.Spill.(cacheComparer)
	if !estimates || !compares || !s.mayLeave() || !s.Request.Replayable || s.spills > 0 {
		return false
	}
	req := *s.Request
	req.Not = slices.Concat(req.Not, s.Places.Guests.From(now, req.Model))
	local := estimator.Caches(now, req)
	region, ok := comparer.Warmer(now, req, &local)
	if !ok {
		return false
	}
	req.Only = []regions.ID{region}
	lease, ok := s.Places.Spill.Spill(now, req, false)
	if ok {
		s.known, s.found = true, Place{Region: lease}
	}
	return ok
}
