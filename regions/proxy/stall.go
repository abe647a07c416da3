package proxy

import (
	"time"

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

// canLeave reports whether the attempt can move off its stalled pod.
func (a *attempt) canLeave(now time.Time, stall pool.Stall) bool {
	resumes := a.resumes()
	return (resumes || a.repeatable && !a.x.outputSent(a)) && a.hasDestination(now, resumes, stall.Others)
}
