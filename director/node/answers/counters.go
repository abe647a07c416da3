package answers

import "sync/atomic"

// lanes is how many can count at one time without a cache line that goes to and fro between
// their cores. More share one, and are only slower.
const lanes = 16

// tally counts who asks for a service, by cell.
type tally struct {
	cells int
	lanes [lanes]lane
}

type lane struct {
	asked  atomic.Bool // since it was taken
	counts atomic.Pointer[[]atomic.Uint32]
	_      [48]byte // to the end of the cache line
}

func (t *tally) add(who, cell int) {
	l := &t.lanes[who%lanes]
	counts := l.counts.Load()
	if counts == nil { // most services are asked for on few lanes, if at all
		fresh := make([]atomic.Uint32, t.cells)
		l.counts.CompareAndSwap(nil, &fresh)
		counts = l.counts.Load()
	}
	(*counts)[cell].Add(1)
	if !l.asked.Load() {
		l.asked.Store(true)
	}
}

// take tells what was counted since the last time.
func (t *tally) take(tell func(cell int, times int64)) {
	for i := range t.lanes {
		l := &t.lanes[i]
		if !l.asked.Swap(false) {
			continue
		}
		counts := *l.counts.Load()
		for cell := range counts {
			if counts[cell].Load() > 0 {
				tell(cell, int64(counts[cell].Swap(0)))
			}
		}
	}
}
