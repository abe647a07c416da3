package capacity

import "time"

// refillTime bounds the time from the end of one request until its successor runs: a round trip, and a step of the
// engine. A full pod is given the work of this time in advance. A longer wait inside it would delay spillover.
const refillTime = 100 * time.Millisecond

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

// margin returns the number of requests that the pod completes in refillTime.
func (c *completions) margin(now time.Time) int {
	recent := c.at(now)
	return max(recent.current, recent.previous) / int(time.Second/refillTime)
}
