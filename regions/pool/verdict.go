package pool

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/internal/verdict"
	"github.com/rhumb-lb/rhumb/regions/outlier"
)

// evidence gathers what is known about the backend, except for its load.
func (s *backend) evidence() verdict.Evidence {
	return verdict.Evidence{
		Removed: !s.listed, Terminating: s.terminating,
		Finding: s.probed.Finding, Delivering: s.delivering,
		Requests: s.outlier.Pod(), Ejection: s.why,
		RefusesIdle: s.refusesIdle,
		Stalled:     s.stall.stalled, StallProven: s.stall.failing || s.stall.hung,
		AllStalled: s.stall.stalled && s.model.health.stalledPods >= s.model.health.takingPods,
	}
}

// judge returns the backend's verdict. noRoom only tells full from serving.
func (s *backend) judge(noRoom bool) verdict.Verdict {
	e := s.evidence()
	e.NoRoom = noRoom
	return verdict.Of(&e)
}

// responsive reports whether the pod passes its health checks or is only too busy for them.
func (s *backend) responsive() bool {
	if s.probed.Pass() {
		return true
	}
	e := s.evidence()
	return e.Responsive()
}

// state returns the backend's state according to its verdict.
func (s *backend) state() regions.PodState {
	if s.listed && verdict.Untroubled(s.terminating, s.probed.Finding) {
		return s.outlier.Pod()
	}
	return s.judge(false).State
}

// fenced reports whether the pod is in rotation only for requests that no other pod can serve.
func (s *backend) fenced() bool { return s.stall.stalled && s.judge(false).Fenced }

// verdict returns the backend's verdict, taking its load into account.
func (s *backend) verdict(now time.Time) verdict.Verdict {
	return s.judge(s.load(now) >= s.admits(s.open()) || now.Before(s.fullUntil))
}

// Verdict returns the current verdict on the lease's pod. It may be called after [Lease.Done].
func (l *Lease) Verdict(now time.Time) verdict.Verdict {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	return l.backend.verdict(now)
}

// Lost reports whether health checks have found the pod's server or engine down since the claim. The request's
// failure is then the pod's doing, whatever error it got. It may be called after [Lease.Done].
func (l *Lease) Lost() bool {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	return l.lost()
}

func (l *Lease) lost() bool {
	s := l.backend
	return s.probed.Down() || !l.slotless && s.wentDown.After(l.claimedAt)
}

// SetState applies a probe result and returns the previous effective state. For
// an unknown pod or model it does nothing and returns [regions.PodGone].
func (p *Pool) SetState(now time.Time, id regions.PodID, name regions.ModelName, st regions.PodState) (old regions.PodState) {
	c := verdict.Checks{Finding: verdict.NotReady}
	switch st {
	case regions.PodReady, regions.PodWarming:
		c = verdict.Checks{Finding: verdict.Passing, Recovered: st == regions.PodWarming}
	case regions.PodEjected:
		c.Finding = verdict.LosingRequests
	case regions.PodDraining:
		c.Finding = verdict.Closing
	case regions.PodGone:
	}
	old, _ = p.setChecks(now, id, name, c)
	return old
}

// SetChecks is like [Pool.SetState], but takes the checks' full result, from which a busy or paused pod can be told
// from a dead one. It reports whether the pod may have restarted, so that what is known about it is void.
func (p *Pool) SetChecks(now time.Time, id regions.PodID, name regions.ModelName, c verdict.Checks) (restarted bool) {
	_, restarted = p.setChecks(now, id, name, c)
	return restarted
}

func (p *Pool) setChecks(now time.Time, id regions.PodID, name regions.ModelName, c verdict.Checks) (old regions.PodState, restarted bool) {
	defer p.notifyFree(name) // after the unlock
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.backendLocked(id, name)
	if s == nil {
		return regions.PodGone, false
	}
	p.wakeLocked(s)
	before := s.judge(false)
	restarted = s.applyChecks(now, c, &p.options)
	if p.readmitExcessLocked(now, s.model) || s.judge(false) != before {
		p.notify()
	}
	return before.State, restarted
}

// applyChecks records a new result of the health checks, and reports whether the pod may have restarted.
//
// Timeouts discard nothing, since the pod may only be busy. If it has delivered output by the time that it answers
// again, it is the same process and carries on without a slow start.
func (s *backend) applyChecks(now time.Time, c verdict.Checks, o *Options) (restarted bool) {
	s.sampleOutput(now)
	wasUp := s.outlier.Pod() != regions.PodGone
	wasUnanswered := s.probed.Finding == verdict.Unanswered
	survived := wasUp && wasUnanswered && s.stall.delivered.After(s.probed.Since)
	s.probed = c
	s.sampleOutput(now)
	if c.Down() {
		s.wentDown = now
	}
	if c.Finding == verdict.Unanswered || c.Pass() && survived {
		return false
	}
	if restarted = wasUp && (wasUnanswered || !c.Pass()); restarted {
		s.incarnation = new(incarnation)
		s.outages++
		s.cache.emptied = now
		s.step(now, outlier.Down, o)
	}
	if c.Pass() {
		s.admit(now, c.Recovered, o)
	}
	return restarted
}

// admit puts a pod that passes its checks into rotation, with a slow start if it has recovered.
func (s *backend) admit(now time.Time, recovered bool, o *Options) {
	if !recovered {
		s.step(now, outlier.Known, o)
		return
	}
	wasWarming := s.outlier.Pod() == regions.PodWarming
	s.step(now, outlier.Up, o)
	if !wasWarming && s.outlier.Pod() == regions.PodWarming {
		// A recovered pod is a new process, so earlier failures do not count against it.
		s.record.Forget()
		s.pace, s.cache = 0, cache{}
		s.forgetLimits()
		s.updateSlots(now, o)
	}
}
