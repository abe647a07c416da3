package admit

import "time"

const (
	// bucketWidth and bucketCount make the measured rate at which a queue drains cover the last ten seconds in which the
	// queue was not empty. That window is long enough to include several completions (generations take 1 to 60 s and run by
	// the dozen), and short enough that the rate reflects a lost pod within seconds.
	bucketWidth = time.Second
	bucketCount = 10
	// minSamples is the fewest served requests from which a drain rate is computed. A rate from fewer requests would be noise.
	minSamples = 4
	// resetAfter is how long the queue must be empty before its rate is discarded. It equals the
	// default StalledWait, which is long enough for pods to fail and recover. A stale rate would
	// reject a later burst needlessly.
	resetAfter = 30 * time.Second
)

// drainRate measures how many requests a queue serves per unit of time in which it is not empty.
type drainRate struct {
	at     time.Time // time of the last update
	served [bucketCount]int
	busy   [bucketCount]time.Duration
	now    int           // index of the current bucket
	idle   time.Duration // how long the queue has been empty
}

// step accounts for the time since the last call. waited says whether the queue held requests during that time. If so, the
// time counts toward the rate. Otherwise it does not, and after resetAfter of such time the rate is discarded.
func (d *drainRate) step(now time.Time, waited bool) {
	passed := now.Sub(d.at)
	d.at = now
	switch {
	case passed <= 0:
		return
	case !waited:
		if d.idle += passed; d.idle > resetAfter {
			*d = drainRate{at: now}
		}
		return
	}
	d.idle = 0
	// Cap the elapsed time at one window, which already overwrites every bucket.
	for passed = min(passed, bucketCount*bucketWidth); passed > 0; {
		room := bucketWidth - d.busy[d.now]
		if room <= 0 {
			d.now = (d.now + 1) % bucketCount
			d.served[d.now], d.busy[d.now] = 0, 0
			continue
		}
		part := min(room, passed)
		d.busy[d.now] += part
		passed -= part
	}
}

func (d *drainRate) serve() { d.served[d.now]++ }

// timeToServe estimates how long serving n requests takes. It returns 0 if the rate is unknown.
func (d *drainRate) timeToServe(n int) time.Duration {
	served, busy := 0, time.Duration(0)
	for i := range bucketCount {
		served += d.served[i]
		busy += d.busy[i]
	}
	if served < minSamples {
		return 0
	}
	return busy / time.Duration(served) * time.Duration(n)
}
