package spill

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// fullPause is how long a full region is skipped for a model: about the time that a busy pool
	// needs to free a slot.
	fullPause = 250 * time.Millisecond

	// longestPause bounds the pause for a region that keeps refusing.
	longestPause = 2 * time.Second

	// rampTime is how long after a pause the load on a region is still limited. A refusal in that time doubles the pause.
	rampTime = 4 * fullPause
)

// backoff limits the requests that are sent to a region after it has refused one. The spillover budget cannot do that: it is
// seconds old, and includes the slots that the region does not give to requests of low priority.
type backoff struct {
	refused time.Time
	pause   time.Duration
	held    core.MilliSlots // this agent's load there after the refusal
}

// after returns the backoff after the refusal of a request that was sent at the given time.
func (b backoff) after(now, sent time.Time, held core.MilliSlots) backoff {
	switch {
	case !sent.After(b.refused): // it was already on its way, and shows nothing new
	case sent.Sub(b.refused) < b.pause+rampTime:
		b.pause = min(2*b.pause, longestPause)
	default:
		b.pause = fullPause
	}
	return backoff{refused: now, pause: b.pause, held: held}
}

// allows reports whether the region may be sent another request. None is sent for fullPause after a refusal. For the rest of the
// pause, a request may only replace one that has ended. Then one extra request is allowed, and twice as many every fullPause. A
// request without a local pod (must) waits only for the first fullPause.
func (b backoff) allows(now time.Time, inFlight core.MilliSlots, must bool) bool {
	switch since := now.Sub(b.refused); {
	case since < fullPause:
		return false
	case must, since >= b.pause+rampTime:
		return true
	case since < b.pause:
		return inFlight < b.held
	default:
		return inFlight < b.held+core.Slots(1<<((since-b.pause)/fullPause))
	}
}

// mayAsk reports whether the target's refusals allow sending it a request. A refusal of low-priority requests does not hold back
// others, for which it may still have room.
func (s *usage) mayAsk(now time.Time, class core.Class, must bool) bool {
	allowsClass := class >= core.ClassNormal || s.fullForLow.allows(now, s.lowInFlight, must)
	return allowsClass && s.full.allows(now, s.inFlight, must)
}

func (s *usage) hasJustRefused(now time.Time) bool {
	return now.Sub(s.full.refused) < longestPause || now.Sub(s.fullForLow.refused) < longestPause
}
