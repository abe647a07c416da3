package place

import (
	"github.com/rhumb-lb/rhumb/regions/internal/optional/spilling"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// directory returns the directory for a request that may leave this region.
func (s *Search) directory() (spilling.Directory, bool) {
	return spilling.Copies(s.Places.Spill), !isSpilledIn(s.Request) && !pool.Pinned(*s.Request)
}

// isElsewhere reports whether the local pods would accept the request and fail it, although another region can serve it.
func (s *Search) isElsewhere() bool {
	if s.Request.Version == 0 && len(s.Request.Not) == 0 {
		return false
	}
	d, ok := s.directory()
	return ok && d.IsElsewhere(s.Request)
}

// hasPortElsewhere reports whether another region has the API that the local pods lack, and is worth waiting for.
func (s *Search) hasPortElsewhere() bool {
	d, ok := s.directory()
	return ok && len(s.Request.Not) == 0 && d.IsElsewhere(s.Request)
}

// isKnownElsewhere reports whether a model that the pool lacks is worth waiting for.
func (s *Search) isKnownElsewhere() bool {
	spill := s.Places.Spill
	return spill != nil && !s.Request.OutOfReach && spill.Knows(s.Request.Model)
}
