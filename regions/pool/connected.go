package pool

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
)

// A request that cannot be retried may reuse a connection only if the connection was in use a moment ago. If equally loaded
// pods were used in strict rotation, each such request to a lightly loaded pool would have to open a new connection. Such a
// request therefore prefers a pod with a recent connection.

const (
	// maxConnected limits how many idle connections to its pods a model remembers, so that requests can prefer those pods.
	maxConnected = 64

	// maxDetours is how many times in a row a pod with a recent connection may replace the pod that the selector chose. The
	// limit ensures that all pods still get requests, by which their health is judged.
	maxDetours = 15
)

// connected lists the pods on which a request has just ended and left a connection, oldest first.
type connected struct {
	ends    []ending
	detours int
}

type ending struct {
	on *backend
	at time.Time
}

// recordConnection records that the lease's request was served, and has left an idle connection, for which a later request
// may prefer its pod.
func (l *Lease) recordConnection(now time.Time) {
	if !l.reuses {
		return
	}
	c := &l.backend.model.connected
	if len(c.ends) == maxConnected {
		c.ends = slices.Delete(c.ends, 0, maxConnected/2)
	}
	c.ends = append(c.ends, ending{l.backend, now})
}

// latest returns the backend with the most recently used connection, or nil if that connection has been idle for longer
// than maxIdle.
func (c *connected) latest(now time.Time, maxIdle time.Duration) *backend {
	if n := len(c.ends); n > 0 && now.Sub(c.ends[n-1].at) <= maxIdle {
		return c.ends[n-1].on
	}
	return nil
}

// take removes the most recently used connection to b from the list, because a request is about to reuse it. It reports
// whether there was one that had been idle for at most maxIdle.
func (c *connected) take(now time.Time, b *backend, maxIdle time.Duration) bool {
	for i := len(c.ends) - 1; i >= 0 && now.Sub(c.ends[i].at) <= maxIdle; i-- {
		if c.ends[i].on == b {
			c.ends = slices.Delete(c.ends, i, i+1)
			return true
		}
	}
	return false
}

// prefersConnected reports whether req should go to a pod with a recent connection when several pods are equally loaded.
func (p *Pool) prefersConnected(m *model, req *regions.Request) bool {
	if p.options.ReuseWithin <= 0 || req.Replayable || req.Frontend != regions.HTTP || len(req.Prefix) > 0 {
		return false
	}
	switch m.selector.(type) {
	case balance.LeastConnections, balance.CacheAware:
		return true
	default:
		return false
	}
}

// preferConnectedLocked returns the index of the candidate to use, given that the selector has picked the index chosen. If
// that pod has no recent connection and an equally loaded pod has one, it returns the other pod's index. Otherwise it
// returns chosen.
func (p *Pool) preferConnectedLocked(now time.Time, choice *podChoice, m *model, chosen int) int {
	c := &m.connected
	maxIdle := p.options.ReuseWithin
	if c.take(now, choice.backends[chosen], maxIdle) {
		return chosen
	}
	other := slices.Index(choice.backends, c.latest(now, maxIdle))
	if other < 0 || c.detours >= maxDetours || !equallyLoaded(&choice.candidates[other], &choice.candidates[chosen]) {
		c.detours = 0
		return chosen
	}
	c.detours++
	c.take(now, choice.backends[other], maxIdle)
	return other
}

func equallyLoaded(a, b *balance.Candidate) bool {
	return a.InFlight == b.InFlight && a.Slots == b.Slots && a.ModelInFlight == b.ModelInFlight && a.ModelSlots == b.ModelSlots &&
		a.Prefill == b.Prefill && max(a.Pace, regions.Whole) == max(b.Pace, regions.Whole)
}
