package proxy

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/proxy/vigil"
)

// MoveStalled takes requests off the pods that the pool has found stalled, if they can be retried or resumed
// and have somewhere else to go. The others keep waiting. Call it several times a second.
func (p *Proxy) MoveStalled() {
	stalls, now := p.opts.Pool.Stalls(), p.opts.Now()
	p.inFlight.mu.Lock()
	defer p.inFlight.mu.Unlock()
	for _, stall := range stalls {
		for a := range p.inFlight.at[stall.Seat] {
			if !a.stalled.Load() && a.watchdog.Waiting() && a.canLeave(now, stall) {
				// The stall is confirmed, so the retry is not charged to a budget.
				a.paid.Store(true)
				a.stalled.Store(true)
				a.stop(vigil.ErrAbandoned)
			}
		}
	}
}

// canLeave reports whether the attempt can move off its stalled pod. It runs beside the request's goroutine, so
// it reads only fields that are atomic or never change.
func (a *attempt) canLeave(now time.Time, stall pool.Stall) bool {
	x := a.x
	req := regions.Request{Model: x.req.Model, From: x.req.From, Only: x.req.Only}
	resumes := a.events.Load() && x.stream.begun.Load() && x.stream.movable(a)
	if resumes {
		req.Same = a.dest.Fingerprint()
	} else if x.outputSent(a) || !a.repeatable {
		return false
	}
	return !a.bound && x.proxy.places.CanMove(now, req, stall, resumes)
}
