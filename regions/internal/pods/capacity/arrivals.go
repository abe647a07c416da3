package capacity

import "time"

// burstTime is how long a request may take to reach an engine's queue. Requests that are sent closer together can
// arrive in any order.
const burstTime = 100 * time.Millisecond

// Arrivals tracks the order in which one agent's requests reach a pod.
type Arrivals struct {
	began time.Time // of the latest burst: requests that were sent together, while none ended
	first Ticket    // of that burst
	sizes []int     // unused storage for Ticket.burst, allocated in bulk
}

// Ticket is a request's place in the order.
type Ticket struct {
	held   int    // the agent's other requests on the pod
	before int    // those of them that were sent before its burst
	others int    // the requests of other senders
	ended  uint64 // the agent's requests that had ended
	burst  *int   // the size of its burst, which may still grow
}

// Sample describes a completed request.
type Sample struct {
	// Position is the number of requests on the pod when it arrived, including itself.
	Position int
	// It ended before at least Overtook requests that had arrived earlier, and at most MayHaveOvertaken.
	Overtook, MayHaveOvertaken int
	Took                       time.Duration
	// Streamed means that its first token has shown how many requests ran beside it.
	Streamed bool
}

// Add returns the ticket of a new request. The pod holds so many of this agent's requests and of other senders', and
// ended counts this agent's that have ended.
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

// Sample describes the ticket's request once it is complete. ended does not include it.
func (t Ticket) Sample(ended uint64, took time.Duration) Sample {
	meanwhile := int(ended - t.ended)
	// Within a burst, the order of completion is the best sign of the order of arrival.
	ahead := min(max(meanwhile, t.before), t.before+*t.burst-1)
	// The requests of other senders are assumed to fare like this agent's.
	ofAll := func(own int) int { return max(0, own) * (t.held + 1 + t.others) / (t.held + 1) }
	return Sample{
		Position:         ahead + t.others + 1,
		Overtook:         ofAll(t.before - meanwhile),
		MayHaveOvertaken: ofAll(t.held - meanwhile),
		Took:             took,
	}
}
