package spill

import "github.com/rhumb-lb/rhumb/internal/core"

// WithoutSparePod returns the other regions that would have no pod for the request's model if they lost one.
func (s *Spiller) WithoutSparePod(req *core.Query) []core.RegionID {
	var out []core.RegionID
	for _, r := range s.opts.Snapshot().Regions() {
		if m := s.entryIn(r.ID, nameOf(&req.Request)); r.ID != s.opts.Region && (m == nil || m.Pods.Taking() < 2) {
			out = append(out, r.ID)
		}
	}
	return out
}
