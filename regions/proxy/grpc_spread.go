package proxy

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// An idle stream is no load, but its later requests must go to its pod. Clients that connect one after another would
// all choose the same pod, so a stream that cannot move prefers the pods with the fewest idle streams.

// idleStreams counts the gRPC streams that are open on each pod and have no outstanding request.
type idleStreams struct {
	mu sync.Mutex
	at map[regions.Seat]int
}

func (s *idleStreams) add(seat regions.Seat, n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.at == nil {
		s.at = map[regions.Seat]int{}
	}
	if s.at[seat] += n; s.at[seat] == 0 {
		delete(s.at, seat)
	}
}

// crowded returns those of the pods that have more than another. It modifies pods.
func (s *idleStreams) crowded(pods []regions.PodID, model regions.ModelName) []regions.PodID {
	s.mu.Lock()
	defer s.mu.Unlock()
	fewest := math.MaxInt
	for _, pod := range pods {
		fewest = min(fewest, s.at[regions.Seat{Pod: pod, Model: model}])
	}
	return slices.DeleteFunc(pods, func(pod regions.PodID) bool { return s.at[regions.Seat{Pod: pod, Model: model}] == fewest })
}

// spreadingPool is a pool that uses crowded pods only if no other has a slot.
type spreadingPool struct {
	*pool.Pool
	idle *idleStreams
}

// Claim implements place.Pool.
func (p spreadingPool) Claim(now time.Time, req regions.Request) (*pool.Lease, pool.Refusal) {
	if crowded := p.idle.crowded(p.Eligible(req), req.Model); len(crowded) > 0 {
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
	if !x.duplex() || x.fleet != nil || x.req.Affinity != "" {
		return
	}
	places := *x.search.Places
	places.Pool = spreadingPool{x.proxy.opts.Pool, &x.proxy.idleStreams}
	x.search.Places = &places
}
