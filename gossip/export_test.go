package gossip

import (
	"math/rand/v2"
	"sync"

	"github.com/rhumb-lb/rhumb/gossip/changeset"
)

// Seed fixes the node's digest jitter and peer selection. Call it before Run. memberlist and
// the rejoin and mesh loops stay random, so tests cannot rely on an exact schedule.
func (n *Node) Seed(seed uint64) {
	var mu sync.Mutex
	r := rand.New(rand.NewPCG(seed, 0))
	n.intN = func(limit int) int {
		mu.Lock()
		defer mu.Unlock()
		return r.IntN(limit)
	}
}

// SetChanges replaces the member's changes, so that a large fleet can share one set in memory.
func (n *Node) SetChanges(set *changeset.Set) {
	_, _ = n.changeStore.update(func(*changeset.Set) (*changeset.Set, error) { return set, nil })
}

// PushUnverified sends a batch to all members, as a compromised member could.
func (n *Node) PushUnverified(b *changeset.Batch) {
	n.sendChangeMessage("push", changeMessage{Batch: b}, n.members.audience(n.opts.Name, Audience{}))
}
