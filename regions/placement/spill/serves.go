package spill

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Serves reports whether a region to which the request could be forwarded has a pod for it, busy or not.
func (s *Spiller) Serves(now time.Time, req *core.Query) bool {
	scope := s.scopeOf(req)
	scope.forwards = true
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.candidatesLocked(now, scope), func(t core.SpillTarget) bool {
		m := s.entryIn(t.Region, nameOf(&req.Request))
		hasPods := m != nil && m.Pods.Taking() > 0 && m.AliasOf == "" // a route of the same name shows another model's pods
		return hasPods && !scope.holders.Lacks(t.Region, &req.Request)
	})
}
