package proxy

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
)

// awaitRoom waits until the request has room in a local cache. settled reports that it needs no local slot, because it has
// another destination or has been refused.
func (x *exchange) awaitRoom(now time.Time) (settled bool, err error) {
	x.removeFromFairShare() // the wait does not count against its key's share of the slots
	defer x.addToFairShare()
	queued := x.queued(now)
	queued.Awaits = core.ForCache
	err = x.proxy.local.Queue.Enter(x.ctx, queued, x.begun.Add(-x.forwardedWait.age), x.tryRoom)
	x.markKnown()
	to, _ := x.search.Found()
	return err != nil || !to.None() || x.search.Resorted(), err
}

// tryRoom implements [admit.Try].
func (x *exchange) tryRoom(now time.Time, queue admit.QueueState) admit.TryResult {
	if x.returnsToOrigin() || x.isWithdrawn(now) {
		return admit.Done
	}
	return x.search.TryRoom(now, queue)
}
