package place

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions/placement/admit"
)

// Queued returns the entry to offer to the queue, with MaxWait reduced to what is left of limit.
// The first call sets a single deadline for all waits, failed connections and refusals by other
// regions. After the deadline, a request gets a destination only if one is available immediately.
func (s *Search) Queued(now time.Time, limit time.Duration) admit.Entry {
	req := admit.NewEntry(s.Query)
	if s.deadline.IsZero() {
		s.deadline, s.limit, s.extended = now.Add(limit), limit, 0
	} else {
		req.MaxWait = max(s.deadline.Sub(now), time.Nanosecond) // at least 1 ns, since zero selects the default
	}
	if s.mayQueueHere() {
		req.From = ""
	}
	req.MayLeave = s.mayChooseRegion()
	if s.BusyWait > 0 {
		req.Patience = (*patience)(s)
	}
	return req
}

// patience adapts a Search to [admit.Patience].
type patience Search

// Extend moves the deadline so that the wait limit counts from when the request's pods last made progress. A request behind busy
// pods thus keeps waiting, for up to BusyWait in all. One that is leaving those pods gets no extension, because their progress
// does not help it.
func (p *patience) Extend(now time.Time) (due time.Time, recedes bool) {
	s := (*Search)(p)
	if s.leaves {
		return s.deadline, false
	}
	busy := s.Places.Pool.LastBusy(now, s.local())
	if busy.Before(now) && s.expectsRegion(now) {
		busy = now
	}
	s.postpone(busy.Add(s.limit).Sub(s.deadline))
	return s.deadline, !busy.Before(now)
}

// postpone moves the deadline later, but keeps the whole wait within BusyWait.
func (s *Search) postpone(by time.Duration) {
	if more := min(by, s.BusyWait-s.limit-s.extended); more > 0 {
		s.deadline = s.deadline.Add(more)
		s.extended += more
	}
}

// inOvertime reports whether the request still waits only because its deadline was extended.
func (s *Search) inOvertime(now time.Time) bool {
	return s.extended > 0 && s.Expired(now.Add(s.extended))
}

// Ran records that a pod worked on the request for some time, which does not count
// as waiting. If it produced output, the rest of the response gets a new deadline.
func (s *Search) Ran(took time.Duration, output bool) {
	if output {
		s.deadline = time.Time{}
	} else if !s.deadline.IsZero() {
		s.deadline = s.deadline.Add(took)
	}
}

// Expired reports whether the request has waited for as long as it may.
func (s *Search) Expired(now time.Time) bool {
	return !s.deadline.IsZero() && !now.Before(s.deadline)
}
