package place

import "github.com/rhumb-lb/rhumb/regions/pool"

// mayUsePeers reports whether the request could be sent to another region at all.
func (s *Search) mayUsePeers() bool {
	return s.Places.Spill != nil && !isSpilledIn(&s.Query.Request) && !pool.Pinned(*s.Query)
}

// isElsewhere reports whether the local pods would accept the request and fail it, although another region can serve it.
func (s *Search) isElsewhere() bool {
	if s.Query.Version == 0 && len(s.Query.ExcludedRegions) == 0 {
		return false
	}
	return s.mayUsePeers() && s.Places.Spill.IsElsewhere(s.Query)
}

// hasPortElsewhere reports whether another region has the API that the local pods lack, and is worth waiting for.
func (s *Search) hasPortElsewhere() bool {
	return s.mayUsePeers() && len(s.Query.ExcludedRegions) == 0 && s.Places.Spill.IsElsewhere(s.Query)
}

// isKnownElsewhere reports whether a model that the pool lacks is worth waiting for.
func (s *Search) isKnownElsewhere() bool {
	spill := s.Places.Spill
	return spill != nil && !s.Query.OutOfReach && spill.Knows(s.Query.Model)
}
