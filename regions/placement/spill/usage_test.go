package spill

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
)

// TestBudgetExcludesReportedLoad checks that load that a row already reflects is not charged to its
// budget.
func TestBudgetExcludesReportedLoad(t *testing.T) {
	s := usAgent("us/a", func() core.Snapshot { return core.Snapshot{} })
	req := core.Query{Request: core.Request{Model: "llama"}}
	var leases []place.SpillLease
	spill := func(ms int) (n int) {
		for {
			lease, ok := s.Spill(at(ms), req, false)
			if !ok {
				return n
			}
			leases = append(leases, lease)
			n++
		}
	}
	for _, step := range []struct{ ms, budget, end, want int }{
		{0, 8, 0, 8},     // of 16 free slots, with another source
		{1000, 8, 0, 0},  // not counted yet
		{2500, 4, 0, 0},  // half of the time in which the row was made: 4 are counted
		{4000, 4, 0, 4},  // of 8 that are free: all 8 are counted, and 4 more may be there
		{5000, 4, 0, 0},  // those are not counted yet
		{9000, 2, 0, 2},  // of 4 that are free
		{13000, 1, 5, 6}, // five end after the row was made: their slots are free, too
		{17000, 0, 0, 0}, // nothing is free: what is there stays
	} {
		s.Heard(at(step.ms), rowFrom("us", "llama", room("eu", step.budget)))
		for range step.end {
			leases[0].Done(at(step.ms), core.Outcome{End: core.EndServed})
			leases = leases[1:]
		}
		if got := spill(step.ms); got != step.want {
			t.Errorf("at %d ms: %d more, want %d", step.ms, got, step.want)
		}
	}
	if n := len(s.usage[target{"eu", "llama"}].levels); n > 18 {
		t.Errorf("%d levels are kept", n)
	}
}

func TestOldBurstIsNotCounted(t *testing.T) {
	start := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	var u usage
	u.change(start, core.Slots(100))
	u.change(start.Add(200*time.Millisecond), -core.Slots(100))
	u.change(start.Add(10*time.Second), core.Slots(1))
	u.count(start.Add(10 * time.Second))
	if u.counted != 0 {
		t.Errorf("%d milli-slots are counted, ten seconds after a burst", u.counted)
	}
}

func TestBurstJustBeforeTheWindowIsNotCounted(t *testing.T) {
	var u usage
	u.change(at(0), core.Slots(100))
	u.change(at(100), -core.Slots(97))
	u.change(at(200), -core.Slots(3))
	u.count(at(4100))
	if u.counted != 100 {
		t.Errorf("%d millislots are counted, want 100: three slots for a thirtieth of the window", u.counted)
	}
}
