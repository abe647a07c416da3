package gossip

import (
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// Snapshot returns the latest status of every agent seen within [Options.Forget], including
// agents that are no longer members, but none of a region that was drained and removed. Ages use the local clock.
// The result is immutable, cheap to obtain and never reflects a partial push/pull merge.
//
// A relayed status has the age reported by the relay, and at least [core.SecondHand]. Only
// statuses received directly or through a status probe ([Node.Hear]) can be fresh.
func (n *Node) Snapshot() core.Snapshot { return n.store.snapshot().WithoutRemoved(n.now()) }

// Synced reports whether Snapshot represents the whole fleet rather than the first agents to report. It
// becomes true 2.2 s after the first status of a peer is accepted, or 1.2 s for a director that
// has restarted without state, and stays true. A full state exchange (push/pull) does not shorten the
// wait, because only a status that comes directly from an agent proves that the agent is alive. Changes is
// signaled when Synced becomes true.
func (n *Node) Synced() bool {
	return n.reached(&n.syncedAt)
}

// completeGrace is how long after the first status a node assumes that regions that have not reported
// do not exist. It is long enough for a region that has merely stalled, without being down, to report.
// It is about five times heartbeat.SyncGrace because deciding too early is costly: a director would answer
// NXDOMAIN, which resolvers cache. Until then it answers SERVFAIL, and resolvers try another director.
const completeGrace = 10 * time.Second

// Complete reports whether names absent from Snapshot can be treated as nonexistent, a stronger
// condition than [Node.Synced]. It becomes true ten seconds after the first peer status, or sooner
// if the node merges a director's state or restores persisted state that is marked complete. It
// then stays true.
func (n *Node) Complete() bool { return n.reached(&n.completeAt) }

func (n *Node) reached(at *atomic.Pointer[time.Time]) bool {
	t := at.Load()
	return t != nil && !n.now().Before(*t)
}

// Changes returns a channel that is signaled when Snapshot or Overrides may have changed.
// Signals are coalesced.
func (n *Node) Changes() <-chan struct{} { return n.changes }

func (n *Node) notifyChanged() { wakeup.Notify(n.changes) }

// syncBy sets the times at which [Node.Synced] and [Node.Complete] become true, unless earlier times
// are already set.
func (i *receiver) syncBy(synced, complete time.Time) {
	if storeIfEarlier(&i.syncedAt, synced) {
		i.settled = time.After(synced.Sub(i.now()))
	}
	storeIfEarlier(&i.completeAt, complete)
}

// storeIfEarlier stores the given time if the pointer is unset or holds a later one. It reports
// whether the value changed.
func storeIfEarlier(have *atomic.Pointer[time.Time], at time.Time) bool {
	if t := have.Load(); t != nil && !at.Before(*t) {
		return false
	}
	have.Store(&at)
	return true
}
