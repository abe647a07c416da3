package balance

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// RoundRobin chooses the least recently used pod, regardless of load. This
// stays fair as pods come and go: a new pod is used at once, and none is used
// twice before all others have been used.
type RoundRobin struct{}

// Select implements [Selector].
func (RoundRobin) Select(_ time.Time, _ core.Query, among []Candidate) int {
	best := 0
	for i := range among {
		if older(&among[i], &among[best]) {
			best = i
		}
	}
	return best
}

// Weighted distributes requests in proportion to slots, regardless of load. It
// is nginx's smooth weighted round-robin (commit 52327e0): on each call every
// pod gains credit equal to its slots, and the pod with the most is chosen and
// loses the total gained.
type Weighted struct {
	credit map[core.PodID]int64 // in milli-slots, for the previous call's candidates
	next   map[core.PodID]int64
}

// NewWeighted makes a selector for one pool.
func NewWeighted() *Weighted {
	return &Weighted{credit: map[core.PodID]int64{}, next: map[core.PodID]int64{}}
}

// Select implements [Selector].
func (w *Weighted) Select(_ time.Time, _ core.Query, among []Candidate) int {
	best, total := 0, int64(0)
	clear(w.next)
	for i := range among {
		c := &among[i]
		w.next[c.Pod] = w.credit[c.Pod] + int64(c.ModelSlots)
		total += int64(c.ModelSlots)
		if w.next[c.Pod] > w.next[among[best].Pod] {
			best = i
		}
	}
	w.next[among[best].Pod] -= total
	w.credit, w.next = w.next, w.credit
	return best
}
