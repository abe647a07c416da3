package place

import "github.com/rhumb-lb/rhumb/regions"

// HasLargerContext reports whether a pod in rotation may hold the request, if that is too long for the pod at.
func (s *Search) HasLargerContext(at Place) bool { return s.noLarger(at) != nil }

// NeedLargerContext rules out the pod at, for which the request is too long, and all that are no larger. It reports
// false, and does nothing, if that would leave no pod.
func (s *Search) NeedLargerContext(at Place) bool {
	pods := s.noLarger(at)
	if pods != nil {
		s.shunPods(pods...)
	}
	return pods != nil
}

// noLarger counts a larger pod even if it has failed the request, because a smaller pod's error would hide that failure.
func (s *Search) noLarger(at Place) []regions.PodID {
	req := *s.Request
	req.Tried = nil
	if s.shunned != nil {
		req.Tried = *s.shunned
	}
	return at.Pod.NoLarger(&req)
}
