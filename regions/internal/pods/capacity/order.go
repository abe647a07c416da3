package capacity

import (
	"slices"
	"time"
)

// This file reads a pod's concurrency from the order in which its requests end.

// witnesses is how many recent requests must have overtaken as many others. A semaphore that is not fair lets the odd
// request pass a whole queue.
const witnesses = 3

// overtaking holds how many others each of the latest requests has overtaken.
type overtaking [minRound]int

// add records a request, and returns the largest number that has enough witnesses.
func (o *overtaking) add(s Sample) int {
	copy(o[1:], o[:])
	o[0] = s.Overtook
	sorted := *o
	slices.Sort(sorted[:])
	return sorted[len(sorted)-witnesses]
}

// together counts requests that end at nearly the same time, as those of one batch do.
type together struct {
	began time.Time
	count int
	// last is the count of the group before, and batch is that count if the two groups before had the same.
	last, batch int
}

// add returns the number of requests that have ended with this one, at more than eight times the pod's mean rate.
func (t *together) add(now time.Time, s Sample) int {
	if now.Sub(t.began) > s.Took/time.Duration(8*s.Position)*time.Duration(t.count) {
		if t.batch = 0; t.count == t.last && t.count >= minRound/2 {
			t.batch = t.count
		}
		t.began, t.last, t.count = now, t.count, 0
	}
	t.count++
	return t.count
}

// recentMax is the largest value in the current and the previous round of samples.
type recentMax struct{ current, previous, samples, round int }

// add records a value. The current round lasts for at least the given number of samples.
func (r *recentMax) add(value, round int) {
	if r.samples >= r.round {
		*r = recentMax{previous: r.current}
	}
	r.samples++
	r.current, r.round = max(r.current, value), max(r.round, round)
}

func (r *recentMax) value() int { return max(r.current, r.previous) }

// wideSpread is the share from which the order of completion says more about the concurrency than latency does.
const wideSpread = 0.5

// spread is how much requests differ in length, as the largest share of a pod's requests that one has overtaken.
type spread struct {
	share float64
	most  int // requests that the order shows to have run side by side
}

// add records a request, and returns the highest concurrency at which no more would have been overtaken.
func (d *spread) add(s Sample, sideBySide int) int {
	d.most = max(d.most, sideBySide)
	if s.Position >= minRound && s.Overtook < sideBySide {
		d.share = max(d.share, float64(s.Overtook+1)/float64(s.Position))
	}
	if d.share < wideSpread {
		return Unlimited
	}
	return int(float64(d.most) / d.share)
}
