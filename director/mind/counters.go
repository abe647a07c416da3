package mind

import (
	"maps"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// tally counts decisions by model and cell, with what is old fading away.
//
// Queries are counted without a lock, by add. All else is for who steps the
// mind. Its size is bounded by models × cells, both of which the director knows.
type tally struct {
	fresh  sync.Map // source → *atomic.Int64: since the last call of gather
	counts counts
}

// counts are by model and cell, in thousandths.
type counts map[regions.ModelName]map[regions.CellID]int64

// countScale keeps faded counts as integers with three digits below one.
const countScale = 1000

type source struct {
	model regions.ModelName
	cell  regions.CellID
}

// retired is the value of a counter that is not used any more: so low that no
// count makes it positive.
const retired = math.MinInt64 / 2

// add counts some more, at least one.
func (t *tally) add(m regions.ModelName, c regions.CellID, times int64) {
	key := source{m, c}
	for {
		x, ok := t.fresh.Load(key)
		if !ok {
			x, _ = t.fresh.LoadOrStore(key, new(atomic.Int64))
		}
		if x.(*atomic.Int64).Add(times) > 0 {
			return
		}
		t.fresh.CompareAndDelete(key, x) // retired in between: count on another
	}
}

// gather takes over what was counted since the last time.
func (t *tally) gather() {
	t.fresh.Range(func(k, v any) bool {
		counter := v.(*atomic.Int64)
		if counter.CompareAndSwap(0, retired) { // nobody came since the last time
			t.fresh.CompareAndDelete(k, v)
			return true
		}
		n := counter.Swap(0)
		key := k.(source)
		t.counts.add(key.model, key.cell, n*countScale)
		return true
	})
}

// fade has time pass.
func (t *tally) fade(passed time.Duration) {
	by := remains(passed)
	for m, cells := range t.counts {
		for c, n := range cells {
			cells[c] = int64(float64(n) * by)
		}
		maps.DeleteFunc(cells, func(_ regions.CellID, n int64) bool { return n == 0 })
		if len(cells) == 0 {
			delete(t.counts, m)
		}
	}
}

// halfLife is how long it takes for what was counted to count half. A minute follows a flash
// crowd within the time that cached answers take to turn over, and holds enough decisions to
// split a country by.
const halfLife = time.Minute

// remains is what is left of one after a time; all of it if a clock went back.
func remains(passed time.Duration) float64 {
	return math.Exp2(-max(0, passed).Seconds() / halfLife.Seconds())
}

func (x counts) add(m regions.ModelName, c regions.CellID, n int64) {
	if x[m] == nil {
		x[m] = map[regions.CellID]int64{}
	}
	x[m][c] += n
}

// sum is what was counted of a model in all cells.
func (x counts) sum(m regions.ModelName) (sum int64) {
	for _, n := range x[m] {
		sum += n
	}
	return sum
}

// total is what was counted of all models, and not again of hosts.
func (x counts) total() (sum int64) {
	for m := range x {
		if !strings.HasPrefix(string(m), "/") {
			sum += x.sum(m)
		}
	}
	return sum
}

// times are the counts multiplied.
func (x counts) times(by float64) counts {
	out := make(counts, len(x))
	for m, cells := range x {
		out[m] = make(map[regions.CellID]int64, len(cells))
		for c, n := range cells {
			out[m][c] = int64(float64(n) * by)
		}
	}
	return out
}
