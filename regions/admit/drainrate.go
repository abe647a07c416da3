package admit

import "time"

const (
	// The drain rate covers the last ten seconds in which the queue was not empty. That includes
	// several completions (generations take 1 to 60 s and run by the dozen), and still reflects a
	// lost pod within seconds.
	slice  = time.Second
	memory = 10
	// enough is the number of served requests below which the rate is noise.
	enough = 4
	// calm is how long the queue must be empty before its rate is discarded. It equals the default
	// wait, long enough for pods to fail and recover. A stale rate would reject a later burst
	// needlessly.
	calm = 30 * time.Second
)

// drain measures how many requests a queue serves per unit of time in which it is not empty.
type drain struct {
	at     time.Time // time of the last update
	served [memory]int
	busy   [memory]time.Duration
	now    int           // index of the current bucket
	rested time.Duration // how long the queue has been empty
}

// step accounts for the time since the last call. waited is whether the queue held requests.
func (d *drain) step(now time.Time, waited bool) {
	passed := now.Sub(d.at)
	d.at = now
	switch {
	case passed <= 0:
		return
	case !waited:
		if d.rested += passed; d.rested > calm {
			*d = drain{at: now}
		}
		return
	}
	d.rested = 0
	// Time beyond the window would only overwrite it again.
	for passed = min(passed, memory*slice); passed > 0; {
		room := slice - d.busy[d.now]
		if room <= 0 {
			d.now = (d.now + 1) % memory
			d.served[d.now], d.busy[d.now] = 0, 0
			continue
		}
		part := min(room, passed)
		d.busy[d.now] += part
		passed -= part
	}
}

func (d *drain) serve() { d.served[d.now]++ }

// time estimates how long serving n requests takes. It returns 0 if the rate is unknown.
func (d *drain) time(n int) time.Duration {
	served, busy := 0, time.Duration(0)
	for i := range memory {
		served += d.served[i]
		busy += d.busy[i]
	}
	if served < enough {
		return 0
	}
	return busy / time.Duration(served) * time.Duration(n)
}
