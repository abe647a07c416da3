package proxy

import (
	"context"
	"time"

	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/proxy/vigil"
)

// stallLimit is how long a stream that cannot move waits on a stalled pod, if a new request could be served
// elsewhere. Such a pod passes its liveness probe, and keep-alives defeat the client's timeout, so nothing else would
// end the wait before the token timeout.
const stallLimit = 30 * time.Second

// MoveStalled takes requests off the pods that the pool has found stalled, if they can be retried or resumed
// and have somewhere else to go. Other streams fail after 30 s if their clients could retry, and the rest keep
// waiting. Call it several times a second.
func (p *Proxy) MoveStalled() {
	stalls, now := p.opts.Pool.Stalls(), p.opts.Now()
	p.moveOffStalledWorkers(now)
	p.inFlight.mu.Lock()
	defer p.inFlight.mu.Unlock()
	for _, stall := range stalls {
		for a := range p.inFlight.at[stall.Seat] {
			switch {
			case a.stalled.Load() || !a.watchdog.Waiting():
			case a.canLeave(now, stall.Others):
				a.leaveStall()
			case !a.waitsInVain(now, stall):
			case a.x.outputSent(a):
				a.stop(errStalled)
			default:
				a.stop(errFirstByteTimeout)
			}
		}
	}
}

// leaveStall ends the attempt so that its request moves. The retry is not charged to a budget.
func (a *attempt) leaveStall() {
	a.paid.Store(true)
	a.stalled.Store(true)
	a.stop(vigil.ErrAbandoned)
}

// canLeave reports whether the attempt can move off its stalled pod. local means that other pods may work.
func (a *attempt) canLeave(now time.Time, local bool) bool {
	resumes := a.resumes()
	return (resumes || a.repeatable && !a.x.outputSent(a)) && a.hasDestination(now, resumes, local)
}

// waitsInVain reports whether the attempt is a stream that has reached stallLimit.
func (a *attempt) waitsInVain(now time.Time, stall pool.Stall) bool {
	return a.events.Load() && !a.x.duplex() && min(stall.Silent, now.Sub(a.begun)) >= stallLimit && a.hasDestination(now, false, stall.Others)
}

// watchProvider takes a stream off a hosted provider that has not accepted it within stallLimit, once the provider is
// not evidently at work and the fleet has pods for the stream. It watches until its result is called.
func (a *attempt) watchProvider() (stop func()) {
	ctx, stop := context.WithCancel(a.ctx)
	go func() {
		for wait := stallLimit; ctx.Err() == nil; wait = time.Second {
			select {
			case <-ctx.Done():
			case <-time.After(wait):
				if a.regionIsLost() && a.hasDestination(a.x.proxy.opts.Now(), false, true) {
					a.stop(errFirstByteTimeout)
				}
			}
		}
	}()
	return stop
}
