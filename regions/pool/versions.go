package pool

import (
	"slices"

	"github.com/rhumb-lb/rhumb/regions"
)

// SetVersions replaces the Triton model versions that pods have loaded. A pod without an entry may have any. Call
// it after [Pool.SetPods].
func (p *Pool) SetVersions(loaded map[regions.Seat][]int64) {
	p.mu.Lock()
	for _, m := range p.models {
		m.versions = map[int64]bool{}
		for _, b := range m.backends {
			b.versions = loaded[regions.Seat{Pod: b.pod.id, Model: m.name}]
			for _, version := range b.versions {
				m.versions[version] = true
			}
		}
	}
	p.mu.Unlock()
	p.notifyAllFree()
}

// lacksVersion reports whether the request names a version that other pods have and this one does not. If no pod is
// known to have it, any may be tried: one may just have loaded it, and otherwise its error tells the client.
func (b *backend) lacksVersion(req *regions.Request) bool {
	return req.Version != 0 && b.versions != nil && !Pinned(*req) && b.model.versions[req.Version] && !slices.Contains(b.versions, req.Version)
}
