package engine

import (
	"errors"
	"time"

	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
	"github.com/rhumb-lb/rhumb/regions/proxy/watchdog"
)

// result describes the current attempt, which has got as far as stage unless its output was flowing.
func (s *exchange) result(stage retry.Stage, cause retry.Cause) retry.Result {
	r := retry.Result{Dest: place.Place{Pod: s.lease, Region: s.spillLease}, Stage: stage, Cause: cause, Begun: s.began}
	flows := s.streaming
	if s.lease == nil {
		r.At = retry.Peer
	}
	if s.lease == nil && s.remote != nil {
		r.Kills, flows = s.remote.policy.Kills(), s.started && s.remote.started
	}
	if flows {
		r.Stage, r.Flowed = retry.Shown, max(s.now().Sub(s.flowing), time.Nanosecond)
	}
	return r
}

// decide carries out the policy's decision about an attempt that has failed.
func (s *exchange) decide(r retry.Result, fate retry.Fate) {
	s.setFairShare(0)
	f := retry.Facts{Rerun: rerunOf(&s.policy), Fate: fate, Replayable: s.policy.Tries.Replays > 0, Whole: true, Held: s.hold == watchdog.Forever}
	if s.started {
		f.Stream = retry.Continuing
	}
	switch step := s.policy.Next(s.now(), r, f); {
	case step.Do == retry.Wait:
		s.after(step.After, func() { s.decide(r, fate) })
	case step.Do == retry.Send:
		s.send(step.To)
	case step.Do != retry.Deliver:
		s.acquire()
	case s.started:
		f.Stream = retry.Interrupted
		s.resumeStream(r, f)
	case r.Cause == retry.Erred:
		s.end(erred)
	case r.Stage == retry.Unsent, r.At.Local():
		s.reject()
	default:
		s.end(broken)
	}
}

// rerunOf returns when a simulated request may be sent again. All are safe to run twice.
func rerunOf(p *retry.Policy) retry.Rerun {
	if p.Tries.Repeatable() {
		return retry.Always
	}
	return retry.IfRefused
}

// resumeStream requests the remainder of a started stream, within the resume limits.
func (s *exchange) resumeStream(r retry.Result, f retry.Facts) {
	if !s.agent.w.drill.World.Resume {
		s.end(broken)
		return
	}
	err := s.resumes.Take(s.now(), resume.DefaultLimits())
	early, soon := errors.AsType[*resume.EarlyError](err)
	switch {
	case soon:
		s.after(early.Until.Sub(s.now()), func() { s.resumeStream(r, f) })
	case err == nil:
		s.sendContinuation(r, f)
	default:
		s.end(broken)
	}
}

func (s *exchange) sendContinuation(r retry.Result, f retry.Facts) {
	switch step := s.policy.Next(s.now(), r, f); step.Do {
	case retry.Wait:
		s.after(step.After, func() { s.sendContinuation(r, f) })
	case retry.Resume:
		s.caller.notify(requestEvent{resumed: true})
		s.acquire()
	default:
		s.end(broken)
	}
}

// reportCharge tells the observer of a retry that is charged to a budget, or refunded.
func (s *exchange) reportCharge(cause retry.Cause, refund bool) {
	running := 0
	for _, other := range s.agent.exchanges {
		if other.req.Model == s.req.Model {
			running++
		}
	}
	s.agent.w.observer.Repeated(Repeat{Process: s.agent.process(), Model: s.req.Model, Cause: cause, Running: running, Right: refund})
}
