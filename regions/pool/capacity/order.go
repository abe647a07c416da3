package capacity

import (
	"slices"
	"time"
)

// This file infers how many requests a pod runs at once from the order in which its requests end.

// witnesses is how many recent requests must each have overtaken a given number of others before that number is believed.
// One request is not enough, because an engine with an unfair semaphore occasionally lets a request pass its whole queue.
const witnesses = 3

// overtaking holds, for each of the latest completed requests, the number of earlier requests that it overtook. A request
// that overtook n others shows that the pod runs more than n at once.
type overtaking [minRound]int

// add records the completed request s. It returns the largest n such that at least witnesses of the latest requests have
// each overtaken n others or more. The pod is then believed to run at least n+1 requests at once.
func (o *overtaking) add(s Sample) int {
	copy(o[1:], o[:])
	o[0] = s.Overtook
	sorted := *o
	slices.Sort(sorted[:])
	return sorted[len(sorted)-witnesses]
}

// together counts groups of requests that end at nearly the same time, as the requests of one batch do.
type together struct {
	began time.Time
	count int
	// last is the size of the previous group. batch is that size if the previous two groups were equally large and not
	// tiny, which suggests the pod's batch size. Otherwise batch is 0.
	last, batch int
}

// add records the completed request s, and returns how many requests have ended together with s so far, including s. Those
// requests are taken to have run at once. Requests count as ending together while they end at more than eight times the
// pod's mean rate.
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

// recentMax tracks the largest sample of the current and the previous round, so that an old maximum expires.
type recentMax struct{ current, previous, samples, round int }

// add records value as a sample, and extends the current round to at least round samples. If the current round was already
// complete, add first begins a new one. The completed round then becomes the previous round, and the maximum of the round
// before it is forgotten.
func (r *recentMax) add(value, round int) {
	if r.samples >= r.round {
		*r = recentMax{previous: r.current}
	}
	r.samples++
	r.current, r.round = max(r.current, value), max(r.round, round)
}

func (r *recentMax) value() int { return max(r.current, r.previous) }

// If one request has overtaken the fraction wideSpread of a pod's requests, the requests differ enough in length that their
// order of completion says more about the pod's concurrency than their latency does.
const wideSpread = 0.5

// spread measures how much requests differ in length, and so how much their order of completion says about the pod's
// concurrency. share is the largest fraction of a pod's requests that a single request has overtaken.
type spread struct {
	share float64
	most  int // the most requests that the order of completion shows to have run side by side
}

// add records the completed request s. sideBySide is the number of requests, including s, that the order of completion shows
// to have run at once. add returns an upper bound on the pod's concurrency: at a higher concurrency, requests would have
// overtaken more others than they did. It returns Unlimited if the requests are too alike in length to give a bound.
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
