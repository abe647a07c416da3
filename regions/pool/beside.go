package pool

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// Beside returns another lease on l's pod, even if that pod is full or out of rotation. It is for a request that can
// neither wait nor go to another pod. l may already have been released.
func (l *Lease) Beside(now time.Time, req regions.Request) *Lease {
	p := l.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	p.claims++
	return p.occupyLocked(now, l.backend, &req, 0)
}

// Time measures one of several requests that run under the one lease l (see [Lease.More]), so that the request counts toward
// the estimate of the pod's capacity as if it had a lease of its own. Call Time when the request is sent. Call the result,
// served, when the request is complete, before its slot is released.
func (l *Lease) Time(sent time.Time) (served func(now time.Time)) {
	p := l.pool
	b := l.backend
	p.mu.Lock()
	defer p.mu.Unlock()
	l.timed = true
	ticket := b.arrivals.Add(sent, max(0, b.inFlight-1), b.load(sent)-b.inFlight, b.ended)
	return func(now time.Time) {
		p.mu.Lock()
		defer p.mu.Unlock()
		b.recordServed(now, ticket.Sample(b.ended, now.Sub(sent)), &p.options)
	}
}
