package proxy

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions/caches/conversations"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
)

// newRoomQueue returns the queue in which long prompts wait for room in a cache. It has the limits of the queue for slots.
func newRoomQueue(o admit.Options) *admit.Admission {
	o.Registry = nil
	o.Poll = conversations.UpdateEvery
	return admit.New(o)
}

// awaitRoom waits until the request has room in a local cache. settled reports that it needs no local slot, because it has
// another destination or has been refused.
func (x *exchange) awaitRoom(now time.Time) (settled bool, err error) {
	x.removeFromFairShare() // the wait does not count against its key's share of the slots
	defer x.addToFairShare()
	err = x.proxy.roomQueue.Enter(x.ctx, x.queued(now), x.begun.Add(-x.forwardedWait.age), x.tryRoom)
	x.markKnown()
	to, _ := x.search.Found()
	return err != nil || !to.None() || x.search.Resorted(), err
}

// tryRoom implements [admit.Try].
func (x *exchange) tryRoom(now time.Time, line admit.Line) admit.Verdict {
	if x.returnsToOrigin() || x.isWithdrawn(now) {
		return admit.Done
	}
	return x.search.TryRoom(now, line)
}
