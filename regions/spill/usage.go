package spill

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// A row was made from what another region had a while ago: a path of 200 ms to there, a
// status within half a second, a plan within one and a row within another. So it tells of
// a time between unseenFor and unseenFor+seenFor ago.
const (
	unseenFor = time.Second
	seenFor   = 3 * time.Second

	// sampled is the least time between two samples: what changes in between is taken for
	// even.
	sampled = 250 * time.Millisecond
)

// standing is what this agent has had in another region of late.
type standing struct {
	inFlight regions.MilliSlots
	counted  regions.MilliSlots // of which the newest row knows
	samples  []sample           // the oldest first, one of them before all that is asked for
	now      sample             // at the newest change
}

// sample is what has been in flight until then, in milli-slots times milliseconds.
type sample struct {
	at  time.Time
	sum int64
}

// change takes in that more is in flight, or less if by is negative.
func (s *standing) change(now time.Time, by regions.MilliSlots) {
	if now.After(s.now.at) {
		s.now = sample{now, s.until(now)}
	}
	s.inFlight += by
	if n := len(s.samples); n == 0 || now.Sub(s.samples[n-1].at) >= sampled {
		s.samples = append(s.samples, s.now)
	}
	for len(s.samples) > 1 && now.Sub(s.samples[1].at) >= unseenFor+seenFor {
		s.samples = slices.Delete(s.samples, 0, 1)
	}
}

// count takes in that there is a new row, which knows what was in flight, in the mean, when
// it was made. The least would be too little where answers are short: the region would be
// left idle for a second whenever the one before has filled it.
func (s *standing) count(now time.Time) {
	to := now.Add(-unseenFor)
	s.counted = regions.MilliSlots((s.until(to) - s.until(to.Add(-seenFor))) / seenFor.Milliseconds())
}

// would is how much there would be with one more sequence beside what the row knows.
func (s *standing) would() regions.MilliSlots { return s.inFlight + regions.Slots(1) - s.counted }

// until is what has been in flight until some time.
func (s *standing) until(t time.Time) int64 {
	if s.now.at.IsZero() {
		return 0
	}
	if !t.Before(s.now.at) {
		return s.now.sum + int64(s.inFlight)*t.Sub(s.now.at).Milliseconds()
	}
	after := s.now
	for _, before := range slices.Backward(s.samples) {
		if !t.Before(before.at) {
			between := max(1, after.at.Sub(before.at).Milliseconds())
			return before.sum + (after.sum-before.sum)*t.Sub(before.at).Milliseconds()/between
		}
		after = before
	}
	return after.sum // nothing was there yet
}
