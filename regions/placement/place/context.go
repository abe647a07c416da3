package place

import "github.com/rhumb-lb/rhumb/internal/core"

// HasLargerContext reports whether a request that is too long for the destination at may fit a pod in rotation, in any region.
func (s *Search) HasLargerContext(at Place) bool {
	return s.noLarger(at) != nil || s.noLargerRegions(at) != nil
}

// NeedLargerContext rules out the destination at, whose context is too small for the request, and all whose context is no larger.
// It reports false, and does nothing, if that would leave no pod.
func (s *Search) NeedLargerContext(at Place) bool {
	if pods := s.noLarger(at); pods != nil {
		s.banPods(pods...)
		return true
	}
	smaller := s.noLargerRegions(at)
	for _, region := range smaller {
		s.Exclude(region)
	}
	return smaller != nil
}

func (s *Search) noLargerRegions(at Place) []core.RegionID {
	switch {
	case !s.mayUsePeers():
		return nil
	case at.Pod != nil:
		return s.Places.Spill.NoLarger(s.begun, s.Query, "")
	default:
		return s.Places.Spill.NoLarger(s.begun, s.Query, at.Region.Region())
	}
}

// noLarger returns the local pods whose context is no larger than at's, or nil if none has a larger one. A larger pod counts even
// if it has failed the request, because the client would otherwise get a smaller pod's error in place of that failure.
func (s *Search) noLarger(at Place) []core.PodID {
	if at.Pod == nil {
		return nil
	}
	req := *s.Query
	req.Tried = s.banned
	return at.Pod.PodsWithTooSmallContext(&req)
}
