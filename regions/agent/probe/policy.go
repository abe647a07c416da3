// Package probe implements active health checks for each pod and model.
// [Policy.Step] is a pure state machine driven by observations and time.
// [Runner] sends probes when [Policy.Due] schedules them, adds the observations
// from client requests, and reports state changes.
package probe

import (
	"cmp"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

// Policy holds the health check thresholds. It does no I/O, so the agent and
// the simulator share it.
type Policy struct {
	// Every is the probe interval for a pod in rotation, from start to start.
	Every time.Duration
	// EveryOut is the maximum probe interval for a pod out of rotation.
	EveryOut time.Duration
	// Spacing is the minimum interval between probes, even urgent ones.
	Spacing time.Duration
	// Timeouts is the number of consecutive timeouts that marks a pod down.
	Timeouts int
	// LostWithin is the window in which two lost requests eject a pod without
	// waiting for a probe.
	LostWithin time.Duration
	// SlowStart is how long a recovered pod stays in the warming state. Zero
	// makes it ready immediately.
	SlowStart time.Duration
	// Hold is the hold-down time: how long a pod must stay out of rotation even if it passes
	// probes. A first failure has no hold-down. Hold applies after a second failure within
	// FallMemory of the first, and doubles with each further failure, up to HoldMax.
	Hold, HoldMax, FallMemory time.Duration
	// Canary is the interval between one-token inference probes of a pod that is
	// completing no requests. Zero disables them.
	Canary time.Duration
	// Canaries is the number of consecutive failed canaries that marks a pod
	// down.
	Canaries int
}

// DefaultPolicy removes a crashed pod from rotation within 1 s.
//
// After a crash, the next probe is refused within 500 ms. A hung pod needs two timeouts, since a
// loaded server can miss a single 400 ms deadline. The pod is suspect after 0.9 s and down after
// 1.3 s, or sooner if a request fails. One lost request triggers an immediate probe. Two within a
// second eject the pod, because a crash breaks all connections at once.
//
// A pod that is down is probed at intervals of an eighth of its downtime so far, and at least every
// 5 s. That adds at most an eighth to an outage, and costs little for pods that load for minutes or
// never return. Ten seconds of slow start cover Triton's warm-up (kernel tuning, graph capture, an
// empty KV cache).
//
// The hold-down keeps a pod that passes probes but breaks requests from returning after every
// probe. A single crash incurs no hold-down. With failures less than a minute apart, the fifth
// incurs 8 s and later ones 10 s.
func DefaultPolicy() Policy {
	return Policy{
		Every:      500 * time.Millisecond,
		EveryOut:   5 * time.Second,
		Spacing:    20 * time.Millisecond,
		Timeouts:   2,
		LostWithin: time.Second,
		SlowStart:  10 * time.Second,
		Hold:       time.Second,
		HoldMax:    10 * time.Second,
		FallMemory: time.Minute,
		Canaries:   2, // a single failure may be transient
	}
}

// outFraction sets the probe interval of a pod that is down: its downtime so
// far divided by outFraction.
const outFraction = 8

// State is the probe state of one model on one pod. The zero value means not
// yet observed.
type State struct {
	pod        core.PodState
	finding    verdict.Finding // why it is out of rotation
	unanswered time.Time       // start of the check that led to the finding Unanswered
	passed     time.Time       // start of the latest check that passed while in rotation
	since      time.Time       // last state change, or the first observation
	why        string          // reason for the current state
	down       bool            // has ever been seen down
	failed     time.Time       // latest failed observation
	recheck    time.Time       // when an immediate probe was requested; zero if none
	lost       time.Time       // latest lost request not yet followed by a probe
	aborted    time.Time       // the newest aborted request that no probe has followed
	timeouts   int             // consecutive timeouts
	falls      int             // removals from rotation, each within FallMemory of the previous
	fell       time.Time       // latest removal from rotation
	served     time.Time       // latest completed request
	canaries   int             // consecutive canary failures with no request completed between
	canaryDown bool            // out of rotation until a canary succeeds
}

// Pod returns the pod's health state.
func (s State) Pod() core.PodState { return s.pod }

// Why returns a human-readable reason for the state, or "" before the first
// observation.
func (s State) Why() string { return s.why }

// Checks returns the state as evidence for the pod's verdict.
func (s State) Checks() verdict.Checks {
	if s.pod.Takes() {
		return verdict.Checks{Finding: verdict.Passing, Recovered: s.pod == core.PodWarming}
	}
	return verdict.Checks{Finding: s.finding, Since: s.unanswered, Passed: s.passed}
}

// Suspect reports whether the pod has lost or aborted a request or timed out,
// and has not passed a probe since. A suspect pod stays in rotation with the
// lowest preference.
func (s State) Suspect() bool {
	return s.pod.Takes() && (s.timeouts > 0 || !s.lost.IsZero() || !s.aborted.IsZero())
}

// Step returns the state after an observation made at now. For a probe,
// obs.Took is its duration.
//
//	observation         pod in rotation                 pod out of rotation
//	ready               not suspect; warming may end    ready if never down, else warming after hold-down
//	not ready, refused  gone                            gone
//	paused              gone                            gone
//	closed              draining: may finish streams    draining if ejected or timed out, else unchanged
//	timeout             suspect; gone on the second     gone on the second
//	lost                suspect; ejected on the second  unchanged
//	aborted             suspect until the next probe    unchanged
//	served              unchanged                       unchanged
//
// A ready result is ignored if the probe began before the latest failure,
// because it may predate a crash. Nor does it restore a pod that failed its
// canaries; see [Policy.StepCanary]. A completed request resets the canary
// failure count, but does not prove readiness: a server that refuses new
// connections still finishes existing requests.
func (p Policy) Step(s State, obs core.Observation, now time.Time) State {
	if s.since.IsZero() {
		s.since = now
	}
	switch obs.Kind {
	case core.SawReady:
		return p.onReady(s, now.Add(-obs.Took), now)
	case core.SawNotReady:
		return p.markDown(s, core.PodGone, verdict.NotReady, "the model is not ready", now)
	case core.SawRefused:
		return p.markDown(s, core.PodGone, verdict.Refused, "connection refused", now)
	case core.SawPaused:
		return p.markDown(s, core.PodGone, verdict.Suspended, "the engine accepts no work", now)
	case core.SawClosed:
		return p.onClosed(s, now)
	case core.SawTimeout:
		return p.onTimeout(s, now.Add(-obs.Took), now)
	case core.SawLost:
		return p.onLost(s, now)
	case core.SawAborted:
		if s.pod.Takes() {
			s.aborted, s.recheck = now, now
		}
		return s
	case core.SawServed:
		s.served, s.canaries = now, 0
		return s
	default:
		return s
	}
}

// onReady handles a successful probe.
func (p Policy) onReady(s State, began, now time.Time) State {
	if began.Before(s.failed) {
		return s
	}
	if !began.Before(s.aborted) {
		s.aborted = time.Time{}
	}
	s.timeouts, s.lost, s.recheck = 0, time.Time{}, s.aborted
	if s.pod.Takes() {
		s.passed = began
	}
	switch {
	case s.pod == core.PodReady:
		return s
	case s.pod == core.PodWarming:
		if now.Sub(s.since) < p.SlowStart {
			return s
		}
		return s.enter(core.PodReady, "slow start finished", now)
	case s.canaryDown:
		s.finding = verdict.FailingCanary
		return s
	case !s.down:
		// Skip slow start, since a restarted agent finds pods that are already
		// warm. Otherwise the region would report a fraction of its slots, and
		// directors would move its clients away.
		return s.enter(core.PodReady, "ready when first seen", now)
	case now.Before(s.fell.Add(p.hold(s.falls))):
		return s
	case p.SlowStart <= 0:
		return s.enter(core.PodReady, "ready again", now)
	default:
		return s.enter(core.PodWarming, "ready again", now)
	}
}

// onClosed handles a new connection that was closed without a response.
func (p Policy) onClosed(s State, now time.Time) State {
	if !s.pod.Takes() && s.pod != core.PodEjected && s.finding != verdict.Unanswered {
		s.down, s.failed, s.timeouts = true, now, 0
		s.why = cmp.Or(s.why, "connection closed without a response")
		return s
	}
	return p.markDown(s, core.PodDraining, verdict.Closing, "connection closed without a response: draining or dead", now)
}

// onTimeout handles a probe or connection attempt that timed out.
func (p Policy) onTimeout(s State, began, now time.Time) State {
	s.timeouts++
	switch {
	case !s.lost.IsZero():
		return p.markUnanswered(s, "lost a request, then timed out", began, now)
	case s.timeouts >= p.Timeouts:
		return p.markUnanswered(s, "timed out repeatedly", began, now)
	}
	s.failed = now
	if s.pod.Takes() {
		s.recheck = now
	}
	s.why = cmp.Or(s.why, "timed out")
	return s
}

// markUnanswered takes a pod out of rotation for timeouts.
func (p Policy) markUnanswered(s State, why string, began, now time.Time) State {
	before := s
	s = p.markDown(s, core.PodGone, verdict.Unanswered, why, now)
	s.unanswered = began
	switch {
	case before.pod == core.PodGone && before.finding != verdict.Unchecked:
		s.finding, s.unanswered = before.finding, before.unanswered // silence adds nothing to what is known
	case before.lost.IsZero():
		s.falls, s.fell = before.falls, before.fell // a pod that was only slow needs no hold-down
	}
	return s
}

// onLost handles a request that lost its connection.
func (p Policy) onLost(s State, now time.Time) State {
	switch {
	case s.Checks().Finding == verdict.Unanswered:
		s.recheck = now // it may have been serving, and died
		return s
	case !s.pod.Takes():
		return s
	case s.timeouts > 0:
		return p.markDown(s, core.PodEjected, verdict.LosingRequests, "timed out, then lost a request", now)
	case !s.lost.IsZero() && now.Sub(s.lost) <= p.LostWithin:
		return p.markDown(s, core.PodEjected, verdict.LosingRequests, "lost two requests in quick succession", now)
	}
	s.lost, s.failed, s.recheck = now, now, now
	return s
}

// markDown takes the pod out of rotation, or records that it is still down.
func (p Policy) markDown(s State, to core.PodState, finding verdict.Finding, why string, now time.Time) State {
	s.finding, s.unanswered = finding, time.Time{}
	if s.pod.Takes() {
		if now.Sub(s.fell) > p.FallMemory {
			s.falls = 0
		}
		s.falls++
		s.fell = now
	}
	s.down, s.failed, s.aborted = true, now, time.Time{}
	s.timeouts, s.canaries, s.lost, s.recheck = 0, 0, time.Time{}, time.Time{}
	if to == core.PodEjected {
		s.recheck = now // probe at once to find out whether the pod is dead
	}
	if s.pod == to {
		s.why = cmp.Or(s.why, why)
		return s
	}
	return s.enter(to, why, now)
}

// enter changes the pod's state.
func (s State) enter(to core.PodState, why string, now time.Time) State {
	s.pod, s.since, s.why = to, now, why
	return s
}

// hold returns the hold-down time after the given number of recent failures.
func (p Policy) hold(falls int) time.Duration {
	if falls < 2 || p.Hold <= 0 {
		return 0
	}
	hold := p.Hold
	for range falls - 2 {
		if hold *= 2; hold >= p.HoldMax {
			return p.HoldMax
		}
	}
	return hold
}

// Due returns when the next probe should start. probed is the start of the
// previous one, or zero. A result in the past means immediately.
func (p Policy) Due(s State, probed time.Time) time.Time {
	if probed.IsZero() {
		return time.Time{}
	}
	if s.recheck.After(probed) {
		if soonest := probed.Add(p.Spacing); soonest.After(s.recheck) {
			return soonest
		}
		return s.recheck
	}
	every := p.Every
	if !s.pod.Takes() {
		every = max(every, min(probed.Sub(s.since)/outFraction, p.EveryOut))
	}
	return probed.Add(every)
}
