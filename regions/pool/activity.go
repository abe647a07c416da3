package pool

import (
	"math"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// Activity returns the number of requests that the region's agents have on a pod, and the longest time for which any of
// its models has delivered no output.
func (p *Pool) Activity(now time.Time, id regions.PodID) (requests int, silence time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	current := p.pods[id]
	if current == nil {
		return 0, math.MaxInt64
	}
	for _, s := range current.backends {
		requests += s.inFlight + s.slotless + s.reportedByPeers(now)
		silence = max(silence, now.Sub(s.stall.delivered))
	}
	return requests, silence
}

// InUse returns the models for which this agent has had requests on a pod since the last call.
func (p *Pool) InUse(id regions.PodID) (names []regions.ModelName) {
	p.mu.Lock()
	defer p.mu.Unlock()
	current := p.pods[id]
	if current == nil {
		return nil
	}
	for _, s := range current.backends {
		if s.inFlight > 0 || s.claimed != s.claimedWhenAsked {
			names, s.claimedWhenAsked = append(names, s.model.name), s.claimed
		}
	}
	return names
}
