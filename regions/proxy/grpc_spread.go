package proxy

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// An idle stream is no load, but its later requests must go to its pod. Clients that connect one after another would
// all choose the same pod. So while a model has idle streams, a new one prefers the pods with the fewest open calls.

// idleStreams counts each model's gRPC streams that are open on a pod and have no outstanding request.
type idleStreams struct {
	mu sync.Mutex
	of map[core.ModelName]int
}

func (s *idleStreams) add(model core.ModelName, n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.of == nil {
		s.of = map[core.ModelName]int{}
	}
	s.of[model] += n
	if s.of[model] == 0 {
		delete(s.of, model)
	}
}

func (s *idleStreams) has(model core.ModelName) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.of[model] > 0
}

// crowded returns those of the pods that have more attempts than another, idle or not. It modifies pods.
func (f *inFlight) crowded(pods []core.PodID, model core.ModelName) []core.PodID {
	f.mu.Lock()
	defer f.mu.Unlock()
	attempts := func(pod core.PodID) int { return len(f.at[core.BackendID{Pod: pod, Model: model}]) }
	fewest := math.MaxInt
	for _, pod := range pods {
		fewest = min(fewest, attempts(pod))
	}
	return slices.DeleteFunc(pods, func(pod core.PodID) bool { return attempts(pod) == fewest })
}

// spreadingPool is a pool that uses crowded pods only if no other has a slot.
type spreadingPool struct {
	*pool.Pool
	open *inFlight
}

// Claim implements place.Pool.
func (p spreadingPool) Claim(now time.Time, req core.Query) (*pool.Lease, pool.Refusal) {
	if crowded := p.open.crowded(p.Eligible(req), req.Model); len(crowded) > 0 {
		elsewhere := req
		elsewhere.Tried = slices.Concat(req.Tried, crowded)
		if lease, refusal := p.Pool.Claim(now, elsewhere); refusal == pool.Claimed {
			return lease, refusal
		}
	}
	return p.Pool.Claim(now, req)
}

// spreadStream applies that preference to a stream that will stay on its first pod.
func (x *exchange) spreadStream() {
	if !x.duplex() || x.req.Affinity != "" || !x.proxy.idleStreams.has(x.req.Model) {
		return
	}
	places := *x.search.Places
	places.Pool = spreadingPool{x.proxy.local.Pool, &x.proxy.inFlight}
	x.search.Places = &places
}
