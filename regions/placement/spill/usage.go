package spill

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// unseenFor and seenFor give the period whose load a spillover row (a director's spillover plan for
// one model) reflects: from unseenFor+seenFor ago to unseenFor ago. The row lags by 200 ms for the
// network, plus up to 0.5 s until the target sends its status, 1 s until the plan is computed and 1
// s until the row is sent.
const (
	unseenFor = time.Second
	seenFor   = 3 * time.Second
)

// usage tracks this agent's recent requests in flight to one region and model.
type usage struct {
	inFlight  core.MilliSlots
	uploading core.MilliSlots // the part of inFlight that the region has not received, and so cannot report
	counted   core.MilliSlots // load that the latest row accounts for
	levels    []level         // oldest first, at most one per millisecond; the first predates the averaging window

	lowInFlight      core.MilliSlots // the part of inFlight that has low priority
	out, lowOut      core.MilliSlots // the parts of inFlight and lowInFlight that would run here if there were more local pods
	withResort       core.MilliSlots // the part of inFlight that a hosted provider could serve
	full, fullForLow backoff         // after refusals of a slot
	queueFull        backoff         // after refusals of a place in the queue
}

// level is the load that the region has from a time onward.
type level struct {
	from time.Time
	load core.MilliSlots
}

// change adds by, which may be negative, to the load in flight.
func (s *usage) change(now time.Time, by core.MilliSlots) {
	s.inFlight += by
	if n := len(s.levels); n == 0 || now.Sub(s.levels[n-1].from) >= time.Millisecond {
		s.levels = append(s.levels, level{from: now})
	}
	s.levels[len(s.levels)-1].load = s.inFlight - s.uploading
	for len(s.levels) > 1 && now.Sub(s.levels[1].from) >= unseenFor+seenFor {
		s.levels = s.levels[1:]
	}
}

// count sets s.counted to the mean load during the period that a new spillover row reflects. Using
// the minimum load instead would give too low a value for short requests, so this agent would
// consider its budget spent and leave the target idle every other second.
func (s *usage) count(now time.Time) {
	var sum core.MilliSlots // weighted by nanoseconds
	newer := unseenFor
	for _, l := range slices.Backward(s.levels) {
		age := min(max(now.Sub(l.from), unseenFor), unseenFor+seenFor)
		sum += l.load * core.MilliSlots(age-newer)
		newer = age
	}
	s.counted = sum / core.MilliSlots(seenFor)
}

// withOneMore returns the budget that would be in use with one more request.
func (s *usage) withOneMore() core.MilliSlots { return s.inFlight + core.Slots(1) - s.counted }
