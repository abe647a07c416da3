package pool

import (
	"slices"

	"github.com/rhumb-lb/rhumb/regions"
)

// Serves reports whether a pod in rotation, busy or not, has the model, the API and the version that req needs.
func (p *Pool) Serves(req *regions.Request) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models[req.Model]
	if m == nil {
		return false
	}
	for b := range p.eachAllowedLocked(m, req.Pods) {
		hasVersion := req.Version == 0 || b.versions == nil || slices.Contains(b.versions, req.Version)
		if hasVersion && b.open() > 0 && b.hasAPI(req) {
			return true
		}
	}
	return false
}
