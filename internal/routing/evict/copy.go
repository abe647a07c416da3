package evict

import "time"

const (
	// overdueSilence is how long a pod must show no progress to anyone before that alone is doubt. It leaves time for
	// two copies of a short request within 45 s.
	overdueSilence = 25 * time.Second
	// OverdueFactor is how many times longer than usual a request must have waited to be overdue.
	OverdueFactor = 8
	// copyPatience is the least time between a request's first two copies. It doubles with each further one.
	copyPatience = 10 * time.Second
	maxDoublings = 6
)

// isOverdue reports whether a pod without any progress has held the request far longer than is usual for its size.
func isOverdue(d Destination, r Request) bool {
	least, due := overdueSilence, OverdueFactor*r.Usual
	if r.Copies > 0 { // its client has waited elsewhere before
		least, due = copyPatience, due/2
	}
	return d.Silence >= least && r.Usual > 0 && r.Silence >= max(streamSilence, due)
}

// copyHangs reports whether the request is a copy that should make way for another. Only the first does, and only if its
// wait is unusual, because the request itself may be what stops the pods. A peer that fails it has judged the wait.
func copyHangs(d Destination, r Request, doubt Reason) bool {
	unusual := r.Usual > 0 && r.Silence >= OverdueFactor*r.Usual/2
	suspect := unusual || d.Kind == Peer
	return r.Role == Second && r.Copies == 1 && doubt != "" && suspect && r.Silence >= copyPatience
}

// mayRunAgain reports whether a doubt justifies the work of another attempt now.
func mayRunAgain(d Destination, r Request, doubt Reason) bool {
	streamStopped := r.Stage == Flowing && r.EveryToken
	unusual := streamStopped || r.Silence >= OverdueFactor*r.Usual
	longOverdue := unusual && r.Silence >= overdueSilence
	switch {
	case doubt == "", r.Mobility == Replayed && !longOverdue:
		return false
	case r.Copies > 0 && r.SinceCopy < copyPatience<<min(r.Copies-1, maxDoublings):
		return false
	case doubt == Overdue:
		return r.Credit == Ample || d.Hung
	default: // two signs of a hang outweigh the budget, which another tenant may have spent
		return r.Credit != Spent || longOverdue
	}
}

// KeepsWaiting reports whether a copy that was made for the given doubt should stay in the queue. d is where the
// original runs.
func KeepsWaiting(d Destination, doubt Reason, credit Credit) bool {
	if d.Kind == Pod && d.Health == Working {
		return false
	}
	return doubt != Overdue || credit == Ample || d.Hung
}

// IsUrgent reports whether a request that cannot be copied has been in doubt for so long that it should give up its
// attempt for a place in the queue.
func IsUrgent(r Request) bool { return r.Silence >= overdueSilence }
