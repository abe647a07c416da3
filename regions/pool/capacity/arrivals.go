package capacity

import "time"

// burstTime is how long a request may take to reach an engine's queue. Requests that are sent closer together can
// arrive in any order.
const burstTime = 100 * time.Millisecond

// Arrivals tracks the order in which one agent's requests reach a pod, so that their positions are known. Requests that are
// sent at nearly the same time form a burst, within which the order is unknown.
type Arrivals struct {
	began time.Time // when the latest burst began; a burst is the requests sent within burstTime while none ended
	first Ticket    // the pod's state when the first request of the latest burst was sent
	sizes []int     // unused storage for Ticket.burst, allocated in bulk
}

// Ticket records the state of a pod when a request was sent to it. [Ticket.Sample] later derives the request's position
// from it.
type Ticket struct {
	held   int    // the agent's other requests on the pod
	before int    // how many of those were sent early enough to have certainly arrived first
	others int    // the requests that other agents and clients had on the pod
	ended  uint64 // how many of the agent's requests on the pod had ended
	burst  *int   // the number of requests sent at about the same time as this one; it may still grow
}

// Sample describes a completed request as evidence of how many requests its pod runs at once; see [Estimator.Served].
type Sample struct {
	// Position is the number of requests that the pod held when this request arrived, including this request.
	Position int
	// Overtook and MayHaveOvertaken are a lower and an upper bound on the number of earlier requests that were still on the
	// pod when this request ended.
	Overtook, MayHaveOvertaken int
	Took                       time.Duration
	// Streamed means that the response was a stream, whose first token has already shown how many requests ran beside it.
	Streamed bool
}

// Add records a request that is being sent to the pod, and returns a ticket on which to call [Ticket.Sample] when the
// request is complete. held is the number of this agent's other requests on the pod, and others is the number from other
// agents and clients. ended is the running total of this agent's requests that have ended on the pod.
func (a *Arrivals) Add(now time.Time, held, others int, ended uint64) Ticket {
	t := Ticket{held: held, before: held, others: others, ended: ended}
	if a.first.burst == nil || now.Sub(a.began) >= burstTime || ended != a.first.ended {
		if len(a.sizes) == 0 {
			a.sizes = make([]int, 64)
		}
		t.burst, a.sizes = &a.sizes[0], a.sizes[1:]
		a.began, a.first = now, t
	}
	*a.first.burst++
	t.before, t.burst = a.first.held, a.first.burst
	return t
}

// Sample returns the position of the ticket's request and how many others it overtook, once the request is complete. ended
// is the total of this agent's requests that have ended on the pod, not yet counting this request, and took is the request's
// duration.
func (t Ticket) Sample(ended uint64, took time.Duration) Sample {
	meanwhile := int(ended - t.ended)
	// Within a burst, the order of completion is the best sign of the order of arrival.
	ahead := min(max(meanwhile, t.before), t.before+*t.burst-1)
	// ofAll scales a count of this agent's requests up to all requests, assuming that those of other agents and clients
	// fare alike.
	ofAll := func(own int) int { return max(0, own) * (t.held + 1 + t.others) / (t.held + 1) }
	return Sample{
		Position:         ahead + t.others + 1,
		Overtook:         ofAll(t.before - meanwhile),
		MayHaveOvertaken: ofAll(t.held - meanwhile),
		Took:             took,
	}
}
