package admit

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// RefusedFor is how long a request rejected without waiting counts as demand in the region's status. It is about as long as
// a served request holds its slot (1 to 60 s). A longer window would count a retrying client many times.
const RefusedFor = 10 * time.Second

// rejections counts recent rejections in one-second buckets.
type rejections struct {
	n      [RefusedFor / time.Second]int // indexed by Unix time modulo the length
	newest int64                         // Unix time of the newest bucket
}

// step clears the buckets that have expired, and returns the bucket for the current second. If the clock has gone backward,
// it clears all buckets.
func (x *rejections) step(now time.Time) *int {
	second, size := now.Unix(), int64(len(x.n))
	if passed := second - x.newest; passed < 0 || passed >= size {
		x.n = [len(x.n)]int{}
	} else {
		for s := x.newest + 1; s <= second; s++ {
			x.n[s%size] = 0
		}
	}
	x.newest = second
	return &x.n[second%size]
}

// recent returns the count for the last RefusedFor, including the current second.
func (x *rejections) recent(now time.Time) int {
	x.step(now)
	sum := 0
	for _, n := range x.n {
		sum += n
	}
	return sum
}

// CountRefused counts a request that was not offered in [Admission.Refused]. The model must be known.
func (a *Admission) CountRefused(m core.ModelName) {
	a.mu.Lock()
	defer a.mu.Unlock()
	ls := a.queues
	if ls.byModel[m] == nil {
		ls.keep(m, core.ForSlot, ls.newQueue())
	}
	*ls.byModel[m].rejected.step(a.opts.Now())++
}
