package pool

import (
	"math"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// Activity returns the number of requests that the region's agents have on a pod, and the longest time for which any of its
// models has delivered no output. The caller may postpone the health check of a pod that is evidently working.
func (p *Pool) Activity(now time.Time, id regions.PodID) (requests int, silence time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	current := p.pods[id]
	if current == nil {
		return 0, math.MaxInt64
	}
	for _, b := range current.backends {
		requests += b.inFlight + b.slotless + b.reportedByPeers(now)
		silence = max(silence, now.Sub(b.stall.delivered))
	}
	return requests, silence
}

// InUse returns the models for which this agent has had requests on the pod id since the previous call for that pod. On a
// pod with many models, the caller refreshes the fingerprints of those models more often than the others.
func (p *Pool) InUse(id regions.PodID) (names []regions.ModelName) {
	p.mu.Lock()
	defer p.mu.Unlock()
	current := p.pods[id]
	if current == nil {
		return nil
	}
	for _, b := range current.backends {
		if b.inFlight > 0 || b.claimed != b.claimedWhenAsked {
			names = append(names, b.model.name)
			b.claimedWhenAsked = b.claimed
		}
	}
	return names
}
