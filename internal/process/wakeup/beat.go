package wakeup

import (
	"context"
	"iter"
	"sync"
	"time"
)

// Waking an idle process costs more than the work of most periodic loops. So the loops keep to a common beat, and wake it together.

// beat is a multiple of most short intervals, and divides most long ones.
const beat = 500 * time.Millisecond

// firstBeat differs between processes, so that a fleet's members do not act at the same instant.
var firstBeat = time.Now()

// untilBeat returns the wait that is closest to interval and ends on a beat. A shorter interval is its own beat.
func untilBeat(now time.Time, interval time.Duration) time.Duration {
	if isVirtual := now == now.Round(0); isVirtual || interval <= 0 { // only real time has a monotonic reading
		return interval
	}
	elapsed := now.Sub(firstBeat)
	return (elapsed + interval).Round(min(interval, beat)) - elapsed
}

// Rest is like [Sleep], for the pause between the rounds of a loop. To end on a beat, it lasts up to half of d longer or shorter,
// and at most 250 ms.
func Rest(ctx context.Context, d time.Duration) bool { return Sleep(ctx, untilBeat(time.Now(), d)) }

// Ticker is like [time.Ticker], but its first interval is as long as a [Rest].
type Ticker struct {
	C <-chan struct{}

	mu    sync.Mutex
	timer *time.Timer // nil once stopped
}

// NewTicker starts a ticker. The interval must be positive.
func NewTicker(interval time.Duration) *Ticker {
	c, now := make(chan struct{}, 1), time.Now()
	t, due := &Ticker{C: c}, now.Add(untilBeat(now, interval))
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer = time.AfterFunc(time.Until(due), func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.timer != nil {
			t.timer.Reset(interval - time.Since(due)%interval)
			Notify(c)
		}
	})
	return t
}

// Stop ends the ticks.
func (t *Ticker) Stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.timer != nil {
		t.timer.Stop()
		t.timer = nil
	}
}

// Every yields 0 at once, and the next number at each tick of a [Ticker] until ctx ends. A slow loop skips intervals.
func Every(ctx context.Context, interval time.Duration) iter.Seq[int] {
	return func(yield func(int) bool) {
		tick := NewTicker(interval)
		defer tick.Stop()
		for n := 0; yield(n); n++ {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
		}
	}
}
