package capacity

import (
	"slices"
	"time"
)

// overload is the multiple of its knee that a pod must hold to be found full. It spans more than two levels of the
// curve, so a workload that only slows down at a constant concurrency does not reach it.
const overload = 3

// throughput finds the concurrency beyond which a pod completes no more requests, from their latency and order.
//
// The two complement each other. If requests are of similar length, latency is exact. If they are not, short ones
// overtake the others on a pod that runs them side by side, but rarely in a queue.
type throughput struct {
	curve      curve
	parallel   recentMax // requests that may have run side by side
	together   together
	overtaking overtaking
	proven     int // the most requests known to have run side by side

	found   int  // the knee of a pod that was found full; otherwise 0
	refuted bool // a trial has shown that the last limit, measured or configured, was too low
	trial   trial
}

// knee returns the concurrency that fills the pod, or 0 if none is known. It is at least the configured batch.
func (t *throughput) knee(batch int) int {
	if t.refuted {
		return 0
	}
	return max(t.found, batch)
}

// admits returns the limit, which is doubled during a trial.
func (t *throughput) admits(limit int) int {
	if t.trial.running {
		return 2 * limit
	}
	return limit
}

func (t *throughput) add(now time.Time, s Sample, batch int) {
	confirmed := t.overtaking.add(s)
	sideBySide := max(confirmed+1, t.together.add(now, s))
	t.parallel.add(max(sideBySide, s.MayHaveOvertaken+1), max(s.Position, 2*minRound))
	if mayHavePassedQueue := s.Overtook > 2*confirmed+minRound; mayHavePassedQueue {
		return
	}
	top := levelOf(s.Position)
	t.curve[top].add(s, max(s.Position/2, minRound)) // a load that rises through the level renews it
	t.proven = max(t.proven, sideBySide)

	knee, rises := t.curve.knee(top)
	known := t.knee(batch)
	if rises && known == 0 {
		t.proven = max(t.proven, knee)
	}
	knee = max(knee, t.parallel.value(), batch)
	isFull := t.curve[top].position >= float64(max(overload*knee, MinInferred+1))
	isNews := known == 0 || knee < known
	switch {
	case isFull && isNews:
		t.found, t.refuted, t.trial = knee, false, trial{usual: t.curve[top].throughput()}
	case known == 0:
	case sideBySide > known:
		t.found = sideBySide
	case t.trial.usual == 0 && knee <= known && s.Position > known+known/2+1:
		t.trial.usual = t.curve[top].throughput() // the curve confirms the configuration, so no trial is urgent
	default:
		t.refuted = t.trial.refutes(withNextBatch(known), s)
	}
}

// withoutQueue returns how long the request would have taken without waiting for others. Up to its position, the pod is
// assumed to have run as many at a time as it is known to.
func (t *throughput) withoutQueue(s Sample, batch int) time.Duration {
	running := max(1, t.parallel.value(), batch)
	if t.found == 0 { // the knee of a full pod's curve errs on the high side
		running = max(running, t.proven)
	}
	return s.Took * time.Duration(running) / time.Duration(max(running, s.Position))
}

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
}

// add returns the number of requests that have ended with this one, at more than eight times the pod's mean rate.
func (t *together) add(now time.Time, s Sample) int {
	if now.Sub(t.began) > s.Took/time.Duration(8*s.Position)*time.Duration(t.count) {
		*t = together{began: now}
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
