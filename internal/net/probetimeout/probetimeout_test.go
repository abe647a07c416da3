package probetimeout

import (
	"testing"
	"time"
)

// TestTimeoutGrowsWithSchedulingDelay checks how scheduling delay stretches the timeout.
func TestTimeoutGrowsWithSchedulingDelay(t *testing.T) {
	const ms = time.Millisecond
	for _, x := range []struct {
		name string
		late []time.Duration // delay of each step; the last repeats
		want time.Duration
	}{
		{"awake", []time.Duration{0}, 400 * ms},
		{"a little busy", []time.Duration{20 * ms}, 560 * ms},
		{"asleep for a second at once", []time.Duration{0, time.Second, 0}, 1450 * ms},
		{"stopped for a minute", []time.Duration{time.Minute, 0}, time.Minute + 450*ms},
		{"starved all the time", []time.Duration{100 * ms}, 4800 * ms},
	} {
		t.Run(x.name, func(t *testing.T) {
			began := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
			now := began
			p := newAdaptiveTimeout(400*ms, began)
			for i := 0; ; i++ {
				now = now.Add(p.step + x.late[min(i, len(x.late)-1)])
				if p.advance(now) {
					break
				}
			}
			if got := now.Sub(began); got != x.want {
				t.Errorf("given up after %v, want %v", got, x.want)
			}
		})
	}
}

func TestDistanceStretchesTimeoutsOnlyWhileAllResponsesAreSlow(t *testing.T) {
	const timeout = 400 * time.Millisecond
	var d Distance
	start := time.Unix(0, 0)
	for _, step := range []struct{ at, took, want time.Duration }{
		{0, 900 * time.Millisecond, 1800 * time.Millisecond},
		{time.Second, time.Millisecond, timeout},
		{2 * time.Second, time.Second, timeout},
		{time.Hour, time.Second, timeout},
		{time.Hour + distanceWindow, time.Minute, 2 * time.Second},
		{2 * time.Hour, time.Minute, 2 * maxDistance},
	} {
		d = d.Add(start.Add(step.at), step.took)
		if got := d.Stretch(timeout, 1); got != step.want {
			t.Errorf("%+v: got %v", step, got)
		}
	}
}
