package place

import "github.com/rhumb-lb/rhumb/internal/core"

// HasLargerContext reports whether a pod in rotation, in any region, may hold the request, if that is too long for at.
func (s *Search) HasLargerContext(at Place) bool {
	return s.noLarger(at) != nil || s.noLargerRegions(at) != nil
}

// NeedLargerContext rules out the destination at, for which the request is too long, and all that are no larger. It
// reports false, and does nothing, if that would leave no pod.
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

// noLarger counts a larger pod even if it has failed the request, because a smaller pod's error would hide that failure.
func (s *Search) noLarger(at Place) []core.PodID {
	if at.Pod == nil {
		return nil
	}
	req := *s.Query
	req.Tried = s.banned
	return at.Pod.PodsWithTooSmallContext(&req)
}
