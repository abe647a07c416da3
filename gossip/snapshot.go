package gossip

import (
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// Snapshot is the newest status of every agent that was heard of within Forget,
// whether its process is still a member or not, with ages by this member's
// clock. It is immutable, cheap to ask for, and never half of a push/pull's state.
//
// The age of a status that came by way of others is their word, and
// [regions.SecondHand] at least: fresh is only what an agent said to this member
// itself, or in answer to a question of its own ([Node.Hear]).
func (n *Node) Snapshot() regions.Snapshot { return n.store.snapshot() }

// syncGrace is how long after the first status every agent that speaks was heard:
// a second until all know of this member, two heartbeats, of which one may be lost,
// and 200 ms for the longest path.
const syncGrace = time.Second + 2*heartbeat + 200*time.Millisecond

// Synced reports whether Snapshot can be taken for a picture of the fleet rather
// than of who happened to speak first: 2.2 s have passed since the first status of
// another member was accepted. However much the others have told by then, it is only
// those who were heard themselves that are taken for alive. Once true it stays so;
// Changes has a value when it becomes true.
func (n *Node) Synced() bool {
	return n.reached(&n.syncedAt)
}

// completeGrace is how long after the first status what was not heard of is not
// there. It is five times syncGrace, since to deny a name that exists does harm
// for as long as resolvers remember it, while a director that fails is asked
// again elsewhere: the longest stall of a machine or a path that a fleet would
// not call an outage.
const completeGrace = 10 * time.Second

// Complete reports whether what Snapshot lacks can be denied, which takes more
// than choosing among what it has (see [Node.Synced]): the state of a director
// that is complete itself was merged, the memory of an earlier process that was so
// was taken over, or ten seconds have passed since the first status of another member. Once true
// it stays so.
func (n *Node) Complete() bool { return n.reached(&n.completeAt) }

func (n *Node) reached(at *atomic.Pointer[time.Time]) bool {
	t := at.Load()
	return t != nil && !n.now().Before(*t)
}

// Changes has a value whenever Snapshot or Overrides may have changed since the last value
// was taken; changes in between are one.
func (n *Node) Changes() <-chan struct{} { return n.changes }

func (n *Node) changed() {
	select {
	case n.changes <- struct{}{}:
	default:
	}
}

// syncBy makes the node synced and complete from then on, if it is not to be so
// earlier.
func (i *intake) syncBy(synced, complete time.Time) {
	if earlier(&i.syncedAt, synced) {
		i.settled = time.After(synced.Sub(i.now()))
	}
	earlier(&i.completeAt, complete)
}

// earlier moves a time to an earlier one.
func earlier(have *atomic.Pointer[time.Time], at time.Time) bool {
	if t := have.Load(); t != nil && !at.Before(*t) {
		return false
	}
	have.Store(&at)
	return true
}
