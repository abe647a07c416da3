package capacity

import "time"

// refillTime bounds the time from the end of one request until the next request runs in its slot: a round trip plus a step
// of the engine. So that it does not idle, a full pod is sent in advance the requests that it completes in this time.
// Sending more would make requests wait inside the pod, and so delay their spillover.
const refillTime = 100 * time.Millisecond

// margin returns how many requests beyond its limit a pod needs to stay busy.
func (e *Estimator) margin(now time.Time, g Given) int {
	refill := e.completions.inRefillTime(now)
	if g.Batch > 0 {
		// The limit already includes one waiting batch. Only whole batches are added, since part of a batch takes as long
		// as a whole one.
		return max(0, refill/g.Batch-1) * g.Batch
	}
	return refill
}

// maxDipMargin is the most extra requests that a pod gets while its gauges put its limit far below its proof; see dipMargin.
const maxDipMargin = 8

// dipMargin returns how many requests to add to limit while the gauges put limit far below what the pod has proven. The
// usual cause of such a dip is one large request, and without the margin the pod would be idle from the end of that request
// until its next report. A pod with a stated maximum gets no margin, so that its backlog can spill over if the real cause
// is a stall.
func (e *Estimator) dipMargin(g Given, limit int) int {
	if !g.Gauged || g.stated() > 0 {
		return 0
	}
	return min(max(0, e.proof.Running*3/4-limit), maxDipMargin)
}

// completions counts a pod's completed requests in the current and the previous second. That rate decides how many extra
// requests keep a full pod busy.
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

// inRefillTime returns the number of requests that the pod completes in refillTime, the time that it takes to refill a slot.
// A full pod needs that many extra requests to stay busy.
func (c *completions) inRefillTime(now time.Time) int {
	recent := c.at(now)
	return max(recent.current, recent.previous) / int(time.Second/refillTime)
}
