package wakeup

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestLoopsWakeTogetherWheneverTheyStart(t *testing.T) {
	const ms = time.Millisecond
	for _, interval := range []time.Duration{100 * ms, 200 * ms, 250 * ms, 500 * ms, time.Second, time.Minute} {
		for elapsed := time.Hour; elapsed < time.Hour+time.Second; elapsed += 7 * ms {
			wait := untilBeat(firstBeat.Add(elapsed), interval)
			if (elapsed+wait)%(50*ms) != 0 || interval >= beat && (elapsed+wait)%beat != 0 {
				t.Fatalf("a wait of %v from %v ends at %v, which is no beat", interval, elapsed, elapsed+wait)
			}
			if (wait - interval).Abs() > min(interval, beat)/2 {
				t.Fatalf("a wait of %v from %v takes %v", interval, elapsed, wait)
			}
		}
	}
}

func TestSlowLoopSkipsTicksAndKeepsTheirTimes(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		began, tick := time.Now(), NewTicker(time.Second)
		for _, want := range []time.Duration{time.Second, 3500 * time.Millisecond, 4 * time.Second} {
			if <-tick.C; time.Since(began) != want {
				t.Errorf("got a tick at %v, want %v", time.Since(began), want)
			}
			if want == time.Second {
				<-time.After(2500 * time.Millisecond)
			}
		}
		tick.Stop()
		if <-time.After(time.Minute); len(tick.C) > 0 {
			t.Error("got a tick after Stop")
		}
	})
}
