package executor

import (
	"sync"
	"time"
)

// gpuGauge measures GPU utilization as NVML does: the fraction of time in which any sequence
// ran, so one sequence counts as much as a full batch. A sample is cached for one interval. The
// zero value is ready to use.
type gpuGauge struct {
	mu      sync.Mutex
	active  int
	changed time.Time // when busy was last updated
	busy    time.Duration
	taken   time.Time
	value   float64
}

func (g *gpuGauge) change(now time.Time, by int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.advanceLocked(now)
	g.active += by
}

func (g *gpuGauge) advanceLocked(now time.Time) {
	if g.active > 0 {
		g.busy += now.Sub(g.changed)
	}
	g.changed = now
}

// read returns the utilization over the last complete interval.
func (g *gpuGauge) read(now time.Time, interval time.Duration) float64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.advanceLocked(now)
	if g.taken.IsZero() {
		g.taken, g.busy = now, 0
	} else if span := now.Sub(g.taken); span >= interval && span > 0 {
		g.value = min(float64(g.busy)/float64(span), 1)
		g.taken, g.busy = now, 0
	}
	return g.value
}
