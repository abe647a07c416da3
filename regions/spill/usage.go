package spill

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// unseenFor and seenFor give the period whose load a spillover row (a director's spillover plan for
// one model) reflects: from unseenFor+seenFor ago to unseenFor ago. The row lags by 200 ms for the
// network, plus up to 0.5 s until the target sends its status, 1 s until the plan is computed and 1
// s until the row is sent.
const (
	unseenFor = time.Second
	seenFor   = 3 * time.Second

	// sampled is the minimum interval between samples. Values in between are interpolated.
	sampled = 250 * time.Millisecond
)

// usage tracks this agent's recent requests in flight to one region and model.
type usage struct {
	inFlight regions.MilliSlots
	counted  regions.MilliSlots // load that the latest row accounts for
	samples  []sample           // oldest first; the first predates the averaging window
	now      sample             // taken at the latest change
}

// sample is the integral of the load up to a time, in milli-slots times milliseconds.
type sample struct {
	at  time.Time
	sum int64
}

// change adds by, which may be negative, to the load in flight.
func (s *usage) change(now time.Time, by regions.MilliSlots) {
	if n := len(s.samples); n > 0 && s.samples[n-1] != s.now && now.Sub(s.now.at) >= sampled {
		s.samples = append(s.samples, s.now) // or interpolation would spread a short burst over the pause after it
	}
	if now.After(s.now.at) {
		s.now = sample{now, s.integral(now)}
	}
	s.inFlight += by
	if n := len(s.samples); n == 0 || now.Sub(s.samples[n-1].at) >= sampled {
		s.samples = append(s.samples, s.now)
	}
	for len(s.samples) > 1 && now.Sub(s.samples[1].at) >= unseenFor+seenFor {
		s.samples = slices.Delete(s.samples, 0, 1)
	}
}

// count sets s.counted to the mean load during the period that a new spillover row reflects. Using
// the minimum load instead would give too low a value for short requests, so this agent would
// consider its budget spent and leave the target idle every other second.
func (s *usage) count(now time.Time) {
	to := now.Add(-unseenFor)
	s.counted = regions.MilliSlots((s.integral(to) - s.integral(to.Add(-seenFor))) / seenFor.Milliseconds())
}

// withOneMore returns the budget that would be in use with one more request.
func (s *usage) withOneMore() regions.MilliSlots { return s.inFlight + regions.Slots(1) - s.counted }

// integral returns the integral of the load up to t.
func (s *usage) integral(t time.Time) int64 {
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
	return after.sum // t precedes the first sample
}
