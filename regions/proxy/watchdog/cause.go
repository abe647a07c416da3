package watchdog

import "time"

// An engine tokenizes a prompt in its one event loop, so a huge prompt pauses the whole pod. Sending that request
// elsewhere would pause the next pod too.

const (
	// hugeRequest is the size from which tokenizing can outlast the health checks.
	hugeRequest = 512 << 10
	// standsOut is how many times larger than the others a smaller request must be to be the likely cause of a pause.
	standsOut = 4
	// likelyHold is how long that request stays on the paused pod.
	likelyHold = 30 * time.Second
	// Forever is the hold of a huge request.
	Forever = time.Duration(1<<63 - 1)
)

// Unanswered is a request to which a paused pod has not begun to respond.
type Unanswered struct {
	Bytes int
	Sent  time.Time
}

// Holds returns, for each request, how long it must stay on a paused pod because it may have caused the pause.
// answered is when the pod last answered a health check. Apart from huge requests, at most one is held: the one sent
// since then, or the one that is much larger than the others sent since then.
func Holds(requests []Unanswered, answered time.Time) []time.Duration {
	holds := make([]time.Duration, len(requests))
	likely, largest, second := -1, 0, 0
	for i, r := range requests {
		if r.Bytes >= hugeRequest {
			holds[i] = Forever
		}
		if r.Sent.Before(answered) {
			continue
		}
		if r.Bytes > largest {
			likely, largest, second = i, r.Bytes, largest
		} else {
			second = max(second, r.Bytes)
		}
	}
	if likely >= 0 && largest >= standsOut*second {
		holds[likely] = max(holds[likely], likelyHold)
	}
	return holds
}
