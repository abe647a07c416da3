package evict

import "time"

const (
	// overdueSilence is how long a pod must show no progress on any request before that alone is a reason to copy one. It leaves
	// time for two copies of a short request within 45 s.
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
	if r.Copies > 0 { // the client has already waited for an earlier copy
		least, due = copyPatience, due/2
	}
	return d.Silence >= least && r.Usual > 0 && r.Silence >= max(streamSilence, due)
}

// copyHangs reports whether the attempt is a copy that seems stuck too, and should end so that another copy can be sent. That
// applies only to a request's first copy, and only after an unusually long wait, because the request itself may be what stops the
// pods. In a peer region the wait need not be unusual: a peer that fails the copy has already judged it.
func copyHangs(d Destination, r Request, doubt Reason) bool {
	unusual := r.Usual > 0 && r.Silence >= OverdueFactor*r.Usual/2
	suspect := unusual || d.Kind == Peer
	return r.Role == Second && r.Copies == 1 && doubt != "" && suspect && r.Silence >= copyPatience
}

// mayRunAgain reports whether the sign of a stall in doubt justifies the work of another attempt now.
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
	default: // a sign of a stall plus a long wait outweighs the budget, which another tenant may have spent
		return r.Credit != Spent || longOverdue
	}
}

// KeepsWaiting reports whether a copy that has no slot yet should stay in the queue. doubt is the reason for which it was made,
// and d is where the original runs.
func KeepsWaiting(d Destination, doubt Reason, credit Credit) bool {
	if d.Kind == Pod && d.Health == Working {
		return false
	}
	return doubt != Overdue || credit == Ample || d.Hung
}

// IsUrgent reports whether a request that cannot be copied has been silent for so long that it should give up its attempt, and
// queue for another destination.
func IsUrgent(r Request) bool { return r.Silence >= overdueSilence }
