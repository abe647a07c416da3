package gossip

import (
	"math/rand/v2"
	"sync"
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
