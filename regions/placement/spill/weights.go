package spill

import "github.com/rhumb-lb/rhumb/internal/core"

// hasOtherWeightsLocked reports whether a region may answer a request with weights that this region does not have. The answer
// is kept until the agent's next status, because comparing paths is slow.
func (s *Spiller) hasOtherWeightsLocked(region core.RegionID, req *core.Request) bool {
	key := target{region, req.Model}
	isOther, isKnown := s.otherWeights[key]
	if !isKnown {
		isOther = s.opts.Names().HasOtherWeights(req.Model, s.opts.Region, region, s.opts.Snapshot())
		s.otherWeights[key] = isOther
	}
	return isOther
}
