package core

import (
	"sync"
	"time"
)

// gpuGauge measures for which share of the time anything ran, as NVML does:
// one sequence keeps a GPU as busy as a full batch. A value lasts for an
// interval. The zero value is ready.
type gpuGauge struct {
	mu      sync.Mutex
	active  int
	changed time.Time // of busy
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

// read returns the share of the last whole interval.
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
