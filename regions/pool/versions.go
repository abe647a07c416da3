package pool

import (
	"slices"

	"github.com/rhumb-lb/rhumb/regions"
)

// SetVersions replaces the record of which versions of each Triton model each pod has loaded. A pod without an entry in
// loaded is assumed to have every version. Call it after [Pool.SetPods].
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

// lacksVersion reports whether req names a model version that this pod lacks and another pod has. If no pod is known to
// have the version, any pod may be tried: it may just have loaded the version, and otherwise its error informs the client.
func (b *backend) lacksVersion(req *regions.Request) bool {
	return req.Version != 0 && b.versions != nil && !Pinned(*req) && b.model.versions[req.Version] && !slices.Contains(b.versions, req.Version)
}
