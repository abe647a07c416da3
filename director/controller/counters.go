package controller

import (
	"maps"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// decayingCounter counts decisions by model and cell with exponential decay. Its size is bounded by models ×
// cells.
//
// add is lock-free and safe for concurrent use. The other methods belong to the controller's goroutine.
type decayingCounter struct {
	fresh  sync.Map // maps a source to an *atomic.Int64 that counts since the last call of gather
	counts counts
}

// counts holds decayed decision counts by model and cell, in thousandths.
type counts map[core.ModelName]map[core.CellID]int64

// countScale is the fixed-point value of one decision.
const countScale = 1000

type source struct {
	model core.ModelName
	cell  core.CellID
}

// retired marks a removed counter. It is so negative that no addition makes it positive.
const retired = math.MinInt64 / 2

// add increments a counter. times must be positive.
func (t *decayingCounter) add(m core.ModelName, c core.CellID, times int64) {
	key := source{m, c}
	for {
		x, ok := t.fresh.Load(key)
		if !ok {
			x, _ = t.fresh.LoadOrStore(key, new(atomic.Int64))
		}
		if x.(*atomic.Int64).Add(times) > 0 {
			return
		}
		t.fresh.CompareAndDelete(key, x) // retired concurrently: retry with a new counter
	}
}

// gather moves the concurrent counters into t.counts.
func (t *decayingCounter) gather() {
	t.fresh.Range(func(k, v any) bool {
		counter := v.(*atomic.Int64)
		if counter.CompareAndSwap(0, retired) { // idle since the last call
			t.fresh.CompareAndDelete(k, v)
			return true
		}
		n := counter.Swap(0)
		key := k.(source)
		t.counts.add(key.model, key.cell, n*countScale)
		return true
	})
}

func (t *decayingCounter) decay(passed time.Duration) {
	by := decayFactor(passed)
	for m, cells := range t.counts {
		for c, n := range cells {
			cells[c] = int64(float64(n) * by)
		}
		maps.DeleteFunc(cells, func(_ core.CellID, n int64) bool { return n == 0 })
		if len(cells) == 0 {
			delete(t.counts, m)
		}
	}
}

// halfLife is the half-life of the counts. It is short enough to follow a surge as cached answers
// expire, and long enough to collect the samples needed to divide a country's load among regions.
const halfLife = time.Minute

// decayFactor returns the fraction of a count left after the elapsed time, or 1 if the clock went
// backwards.
func decayFactor(passed time.Duration) float64 {
	return math.Exp2(-max(0, passed).Seconds() / halfLife.Seconds())
}

func (x counts) add(m core.ModelName, c core.CellID, n int64) {
	if x[m] == nil {
		x[m] = map[core.CellID]int64{}
	}
	x[m][c] += n
}

// sum returns a model's count over all cells.
func (x counts) sum(m core.ModelName) (sum int64) {
	for _, n := range x[m] {
		sum += n
	}
	return sum
}

// total returns the count over all models, skipping the entries of hosts (whose keys start with a slash), because a
// host's decisions are also counted under its model.
func (x counts) total() (sum int64) {
	for m := range x {
		if !strings.HasPrefix(string(m), "/") {
			sum += x.sum(m)
		}
	}
	return sum
}

// scaled returns a copy of x multiplied by a factor.
func (x counts) scaled(by float64) counts {
	out := make(counts, len(x))
	for m, cells := range x {
		out[m] = make(map[core.CellID]int64, len(cells))
		for c, n := range cells {
			out[m][c] = int64(float64(n) * by)
		}
	}
	return out
}
