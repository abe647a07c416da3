package place

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/internal/kvcache"
	"github.com/rhumb-lb/rhumb/regions/internal/spilling"
)

// followCache tries to lease the peer region that serves the request better than the local pods, because it has
// the prompt cached or fewer prompts to read first. A conversation does not leave its cache for the latter.
// It tries once, and only for a request that can still be served here if that region fails.
func (s *Search) followCache(now time.Time) bool {
	if s.comparedCaches {
		return false
	}
	s.comparedCaches = true
	estimator := s.Places.caches()
	if estimator == nil || !s.mayLeave() || !s.Request.Replayable || s.spills > 0 {
		return false
	}
	req := *s.Request
	req.Not = s.avoided(now)
	comparer := spilling.Caches(s.Places.Spill)
	var here kvcache.Outlook
	var region regions.ID
	if len(req.Prefix) > 0 {
		local := estimator.Caches(now, req)
		here = local.Outlook
		region, _ = comparer.Warmer(now, req, &local)
	}
	unattached := !here.Longest.Continues && req.State == regions.State{}
	if region == "" && req.Streams && unattached {
		region, _ = comparer.Sooner(now, req, estimator.Backlog(now, req.Model, here.Cached))
	}
	if region == "" {
		return false
	}
	req.Only = []regions.ID{region}
	lease, ok := s.Places.Spill.Spill(now, req, false)
	if ok {
		s.known, s.found = true, Place{Region: lease}
	}
	return ok
}
