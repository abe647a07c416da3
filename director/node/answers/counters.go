package answers

import "sync/atomic"

// numShards is how many workers can count without cache line contention. Further workers share shards.
const numShards = 16

// queryCounter counts a service's queries by cell.
type queryCounter struct {
	cells  int
	shards [numShards]shard
}

type shard struct {
	dirty  atomic.Bool // incremented since the last drain
	counts atomic.Pointer[[]atomic.Uint32]
	_      [48]byte // pads to a cache line
}

func (t *queryCounter) add(worker, cell int) {
	l := &t.shards[worker%numShards]
	counts := l.counts.Load()
	if counts == nil { // allocate lazily: most services use few shards
		fresh := make([]atomic.Uint32, t.cells)
		l.counts.CompareAndSwap(nil, &fresh)
		counts = l.counts.Load()
	}
	(*counts)[cell].Add(1)
	if !l.dirty.Load() {
		l.dirty.Store(true)
	}
}

// drain reports and resets the counts.
func (t *queryCounter) drain(report func(cell int, times int64)) {
	for i := range t.shards {
		l := &t.shards[i]
		if !l.dirty.Swap(false) {
			continue
		}
		counts := *l.counts.Load()
		for cell := range counts {
			if counts[cell].Load() > 0 {
				report(cell, int64(counts[cell].Swap(0)))
			}
		}
	}
}
