package place

import "time"

// When a pod or a region is about to stop, its streams move only shortly before the deadline, so that those that finish in time
// are never touched. They move a few at a time, because each needs a prefill at its new destination.
const (
	// MovesBegin is how long before a deadline streams begin to move.
	MovesBegin = 5 * time.Second
	// movesEnd is how long before the deadline all streams should have moved.
	movesEnd = time.Second
)

// MovesDue returns how many of the running streams to move now, if this is decided at the given interval.
func MovesDue(now, deadline time.Time, interval time.Duration, running int) int {
	left := deadline.Sub(now)
	if left > MovesBegin {
		return 0
	}
	rounds := 1 + max(0, int((left-movesEnd)/interval))
	return (running + rounds - 1) / rounds
}
