package proxy

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/routing/evict"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
)

// copyPause is the pause of a copy that the queue or a pod has turned away.
const copyPause = 2 * time.Second

// claimSpare claims a slot that no queued request is waiting for.
func (x *exchange) claimSpare(now time.Time) place.Place {
	return x.search.ClaimSpare(now, x.proxy.local.Queue.WaitingFor(x.req.Model) > 0)
}

// claimSpareAfter is like claimSpare, but prefers another pod than that of the previous copy, which may be nil.
func (x *exchange) claimSpareAfter(now time.Time, previous *copyRun) place.Place {
	if previous != nil && previous.fork.current != nil {
		tried := x.req.Tried
		x.search.Avoid(previous.fork.current.place.PodID(), false)
		if to := x.claimSpare(now); !to.None() {
			return to
		}
		x.req.Tried = tried
	}
	return x.claimSpare(now)
}

// awaitSpare returns the destination of a copy's next attempt. It queues in the place of the original's arrival.
func (x *exchange) awaitSpare() (place.Place, error) {
	c := x.copyOf
	p := x.proxy
	c.unstake()
	for c.wanted.Err() == nil {
		x.search.Begin(p.opts.Now())
		if p.local.Queue.Enter(c.wanted, x.search.QueuedCopy(p.local.QueueLimits().LongestWait), x.begun, c.try) != nil {
			wakeup.Sleep(c.wanted, copyPause)
			continue
		}
		to, _ := x.search.Found()
		if to.None() {
			break
		}
		x.countSpill(to)
		return to, nil
	}
	return place.Place{}, errNoSpareSlot
}

// try implements [admit.Try]. The copy leaves the queue without a slot if it is not needed, or has nothing to wait for.
func (c *copyRun) try(now time.Time, queue admit.QueueState) admit.TryResult {
	y := c.fork
	if !evict.KeepsWaiting(c.first.handler.condition(now), c.why, y.proxy.local.Copies.Credit(now, y.req.Model)) {
		return admit.Done
	}
	if y.current == nil || now.Sub(y.current.begun) >= copyPause {
		y.req.Tried = nil // the tried pods may have recovered; the original's pod stays shunned
	}
	switch {
	case y.search.TryCopy(now, queue) == admit.Done:
		c.stake()
	case c.mayGetSlot(now):
		return admit.Pass
	}
	return admit.Done
}

// mayGetSlot reports whether the copy has a pod or region to wait for.
func (c *copyRun) mayGetSlot(now time.Time) bool {
	y := c.fork
	return y.proxy.local.Pool.HasAlternative(y.req, c.first.place.PodID()) || y.search.CanSpill(now)
}

// hasFreeSlot reports whether a copy of the request would find a slot at once.
func (a *attempt) hasFreeSlot(now time.Time) bool {
	if !a.awake.TryLock() {
		return false
	}
	defer a.awake.Unlock()
	to := a.x.fork(a, evict.ProbesFail).claimSpare(now)
	if !to.None() {
		to.Done(now, core.Outcome{End: core.EndClientGone})
	}
	return !to.None()
}

// hasQueueToJoin reports whether the request could wait for a local pod that works, or return to its own region.
func (a *attempt) hasQueueToJoin(now time.Time) bool {
	p := a.x.proxy
	resumes := a.mobility() == evict.Resumable
	req := a.elsewhere(resumes)
	if p.local.Pool.HasAlternative(req, a.place.PodID()) {
		return p.local.Pool.RespondedRecently(now, req.Model)
	}
	return req.From != "" && p.local.Places.CanMove(now, req, false, resumes && a.x.copyOf == nil)
}
