package clock_test

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/simulations/engine/clock"
)

// TestOrder schedules random events, also from within events, and checks that they run by time
// and then by scheduling order.
func TestOrder(t *testing.T) {
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 0))
		var c clock.Clock
		type mark struct {
			at    time.Duration
			order int
		}
		var planned int
		var seen, all []mark
		var plan func(depth int)
		plan = func(depth int) {
			m := mark{c.Now() + time.Duration(rng.IntN(50)), planned}
			planned++
			all = append(all, m)
			c.At(m.at, func() {
				if c.Now() != m.at {
					t.Fatalf("at %v, planned for %v", c.Now(), m.at)
				}
				seen = append(seen, m)
				for range rng.IntN(3) {
					if depth < 6 {
						plan(depth + 1)
					}
				}
			})
		}
		for range 100 {
			plan(0)
		}
		c.Run(time.Hour)
		slices.SortFunc(all, func(a, b mark) int {
			if a.at != b.at {
				return int(a.at - b.at)
			}
			return a.order - b.order
		})
		if !slices.Equal(seen, all) {
			t.Fatalf("seed %d: out of order", seed)
		}
		if c.Now() != time.Hour || c.Done() != len(all) {
			t.Errorf("at %v after %d of %d events", c.Now(), c.Done(), len(all))
		}
	}
}

func TestRunStopsAtItsTime(t *testing.T) {
	var c clock.Clock
	var seen []time.Duration
	n := 0
	c.Every(time.Second, 2*time.Second, func() bool { seen = append(seen, c.Now()); n++; return n < 4 })
	c.At(10*time.Second, func() { c.At(0, func() { seen = append(seen, c.Now()) }) }) // a past time runs now
	c.Run(4 * time.Second)
	if want := []time.Duration{1e9, 3e9}; !slices.Equal(seen, want) {
		t.Errorf("until 4 s: %v, want %v", seen, want)
	}
	c.Run(20 * time.Second)
	if want := []time.Duration{1e9, 3e9, 5e9, 7e9, 10e9}; !slices.Equal(seen, want) {
		t.Errorf("until 20 s: %v, want %v", seen, want)
	}
	if got := c.Time(); got != clock.Epoch.Add(20*time.Second) {
		t.Errorf("it is %v", got)
	}
}

func BenchmarkClock(b *testing.B) {
	var c clock.Clock
	rng := rand.New(rand.NewPCG(1, 0))
	do := func() {}
	for range 100_000 {
		c.At(time.Duration(rng.IntN(1e9)), do)
	}
	b.ReportAllocs()
	for b.Loop() {
		c.After(time.Duration(rng.IntN(1e9)), do)
		c.Run(c.Now() + 10_000)
	}
}

// TestLine checks that a Line's timers run in the same order as individually scheduled events.
func TestLine(t *testing.T) {
	var c clock.Clock
	var seen []int
	l := clock.NewLine(&c, 10, func(n int) { seen = append(seen, n) })
	note := func(n int) func() { return func() { seen = append(seen, n) } }
	c.At(10, note(1))
	l.Add(2)
	c.At(10, note(3))
	c.At(5, func() { l.Add(6); l.Add(7) })
	l.Add(4)
	c.At(10, note(5))
	c.At(15, func() { l.Add(8) })
	c.Run(20)
	if len(seen) != 7 {
		t.Errorf("by 20: %v", seen)
	}
	c.Run(30)
	// Events due at 15 run in the order they were scheduled.
	if want := []int{1, 2, 3, 4, 5, 6, 7, 8}; !slices.Equal(seen, want) {
		t.Errorf("seen %v, want %v", seen, want)
	}
}
