package capacity

import "time"

// refillTime bounds the time from the end of one request until its successor runs: a round trip, and a step of the
// engine. A full pod is given the work of this time in advance. A longer wait inside it would delay spillover.
const refillTime = 100 * time.Millisecond

// margin returns how many requests beyond its limit a pod needs to stay busy.
func (e *Estimator) margin(now time.Time, g Given) int {
	refill := e.completions.inRefillTime(now)
	if g.Batch > 0 {
		// One batch is waiting already, and part of a batch would take as long as a whole one.
		return max(0, refill/g.Batch-1) * g.Batch
	}
	return refill
}

// maxDipMargin bounds the queue that dipMargin keeps inside a pod.
const maxDipMargin = 8

// dipMargin returns how many more requests a pod gets while its gauges put its limit far below what it has run. The cause is
// usually one large request, and the pod would be idle from the end of that until its next report. A pod with a stated
// maximum gets none, so that its backlog can spill over if it has stalled instead.
func (e *Estimator) dipMargin(g Given, limit int) int {
	if !g.Gauged || g.stated() > 0 {
		return 0
	}
	return min(max(0, e.proof.Running*3/4-limit), maxDipMargin)
}

// completions counts a pod's completed requests in the current and the previous second.
type completions struct {
	began             time.Time
	current, previous int
}

func (c *completions) add(now time.Time) {
	*c = c.at(now)
	c.current++
}

func (c *completions) at(now time.Time) completions {
	switch age := now.Sub(c.began); {
	case age >= 2*time.Second:
		return completions{began: now}
	case age >= time.Second:
		return completions{began: c.began.Add(time.Second), previous: c.current}
	default:
		return *c
	}
}

// inRefillTime returns the number of requests that the pod completes in refillTime.
func (c *completions) inRefillTime(now time.Time) int {
	recent := c.at(now)
	return max(recent.current, recent.previous) / int(time.Second/refillTime)
}
