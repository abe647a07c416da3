package verdict

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// EventKind is the type of an [Event].
type EventKind uint8

// Event kinds.
const (
	EventTick     EventKind = iota // time passed
	EventDown                      // probes took the pod out of rotation
	EventUp                        // probes found the pod ready again
	EventKnown                     // probes found the pod ready, with no need for slow start
	EventAnswered                  // the first byte of a response arrived
	EventServed                    // a request completed
	EventFailed                    // the pod failed a request after the first response byte
	EventRefused                   // the pod failed a request before the first response byte
	EventEjected                   // the pool ejects the pod
	EventPardoned                  // the pool readmits the pod early, for lack of capacity
)

// Event is an input to [OutlierPolicy.Step].
type Event struct {
	Kind EventKind
	// Slots is the pod's full capacity, ignoring slow start.
	Slots int
	// Waited is true if, after the event, a pending first byte should pause
	// slow start.
	Waited bool
}

// OutlierState is the passive health state of one model on one pod. The zero value is
// out of rotation.
type OutlierState struct {
	pod    core.PodState // gone, warming, ready or ejected
	opened int64         // slow start capacity, in millionths of a slot
	at     time.Time     // time of the last update
	waited bool          // a request has been awaiting its first byte since the last update

	errors    int // consecutive failures
	refusals  int // consecutive EventRefused events; reset by EventAnswered
	trial     bool
	ejections int
	until     time.Time // the end of the newest ejection
}

// slot is the value of OutlierState.opened that represents one slot. Counting in millionths keeps the
// small growth between two closely spaced events on a busy pod from being rounded away.
const slot = 1_000_000

// Pod returns the state according to request results: gone, warming, ready or
// ejected.
func (s *OutlierState) Pod() core.PodState { return s.pod }

// Trial reports whether the pod is on trial: it was readmitted after an ejection and has not
// completed a request since.
func (s *OutlierState) Trial() bool { return s.trial }

// Until returns the end of the latest ejection.
func (s *OutlierState) Until() time.Time { return s.until }

// Open returns how many of the pod's slots are currently usable.
func (s *OutlierState) Open(slots int) int {
	switch s.pod {
	case core.PodReady:
		return slots
	case core.PodWarming:
		return max(1, min(int(s.opened/slot), slots))
	default:
		return 0
	}
}

// Errs reports whether the pod should be ejected for too many consecutive
// errors, or for any error just after readmission.
//
// A pod that starts rejecting requests may still complete older streams. A run
// of rejections is therefore reset only by a new first byte, and a run of
// mid-response failures by a complete response.
func (p OutlierPolicy) Errs(s *OutlierState) bool {
	return p.Errors > 0 && s.pod.Takes() && (max(s.errors, s.refusals) >= p.Errors || s.trial && s.errors > 0)
}

// Step returns the state after an event.
//
// In slow start each first byte adds a slot, so capacity doubles with each
// round of requests, and a failure halves it. Capacity also grows with time, so
// that idle pods and pods with long streams become ready. That growth pauses
// while a first byte is pending, so a stalled pod gets no extra requests.
func (p OutlierPolicy) Step(s OutlierState, e Event, now time.Time) OutlierState {
	s = p.passTime(s, e.Slots, now)
	s.waited = e.Waited
	switch e.Kind {
	case EventTick:
	case EventDown:
		s = OutlierState{at: now} // a pod that returns is a new process
	case EventKnown:
		if s.pod == core.PodGone {
			s = OutlierState{pod: core.PodReady, at: now, waited: e.Waited}
		}
	case EventUp:
		if s.pod == core.PodGone || s.pod == core.PodReady {
			s = OutlierState{pod: core.PodWarming, opened: p.initialCapacity(e.Slots), at: now, waited: e.Waited}
		}
	case EventAnswered:
		s.opened += slot
		s.refusals = 0
	case EventServed:
		s.errors, s.trial = 0, false
	case EventFailed, EventRefused:
		s.errors++
		if e.Kind == EventRefused {
			s.refusals++
		}
		s.opened = max(slot, s.opened/2)
	case EventEjected:
		s = p.eject(s, now)
	case EventPardoned:
		if s.pod == core.PodEjected {
			s = s.readmit(now)
		}
	}
	if s.pod == core.PodWarming && s.opened >= int64(e.Slots)*slot {
		s.pod = core.PodReady
	}
	return s
}

// initialCapacity returns the value of OutlierState.opened at the beginning of slow
// start.
func (p OutlierPolicy) initialCapacity(slots int) int64 {
	if p.SlowStart <= 0 {
		return int64(slots) * slot
	}
	return max(slot, int64(slots)*slot*int64(p.FirstShare)/int64(core.Whole))
}

// passTime ends an expired ejection or advances slow start.
func (p OutlierPolicy) passTime(s OutlierState, slots int, now time.Time) OutlierState {
	passed := now.Sub(s.at).Truncate(time.Microsecond)
	if passed <= 0 {
		return s
	}
	s.at = s.at.Add(passed)
	switch {
	case s.pod == core.PodEjected && !now.Before(s.until):
		return s.readmit(now)
	case s.pod != core.PodWarming || s.waited:
	case passed >= p.SlowStart:
		s.opened = int64(slots) * slot
	default:
		rest := int64(slots)*slot - p.initialCapacity(slots)
		s.opened += rest * passed.Microseconds() / p.SlowStart.Microseconds()
	}
	return s
}

// readmit returns an ejected pod to rotation with one slot.
func (s OutlierState) readmit(now time.Time) OutlierState {
	s.pod, s.opened, s.trial, s.errors, s.refusals, s.until, s.at = core.PodWarming, slot, true, 0, 0, now, now
	return s
}

// eject removes the pod from rotation, with exponential backoff.
func (p OutlierPolicy) eject(s OutlierState, now time.Time) OutlierState {
	if !s.pod.Takes() {
		return s
	}
	if !s.until.IsZero() && p.Forget > 0 {
		s.ejections = max(0, s.ejections-int(now.Sub(s.until)/p.Forget))
	}
	s.ejections++
	s.pod, s.opened, s.trial, s.errors, s.refusals = core.PodEjected, 0, false, 0, 0
	s.until = now.Add(p.hold(s.ejections))
	return s
}
