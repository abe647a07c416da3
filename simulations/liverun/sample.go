package liverun

import (
	"cmp"
	"context"
	"time"

	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/internal/cluster"
)

// sampleInterval is the interval between load samples, the same as in the simulator.
const sampleInterval = 200 * time.Millisecond

// sampleRegion records the load, slots and retries of region i until ctx is canceled.
func (s *drillRun) sampleRegion(ctx context.Context, i int) error {
	r := s.deployment.regions[i]
	again := 0
	for range wakeup.Every(ctx, sampleInterval) {
		load, slots := s.deployment.stack.capacity(ctx, r)
		if ctx.Err() != nil {
			return nil
		}
		var metrics []byte
		_ = s.deployment.get(ctx, r.name, "/metrics", &metrics) // an agent that is down counts no retries
		n := cluster.Retries(metrics)
		at := time.Since(s.began)
		s.record(func(to *simulations.Recorder) {
			to.Load(at, i, load, slots)
			to.Again(at, max(0, n-again))
		})
		again = cmp.Or(n, again)
	}
	return nil
}

// activePod returns the named pod, or nil if it is unknown or terminating.
func (r *site) activePod(name string) *pod {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range r.pods {
		if p.name == name && !p.terminating {
			return p
		}
	}
	return nil
}
