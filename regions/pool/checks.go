package pool

import (
	"fmt"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool/capacity"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

// checks holds the results of a backend's health checks, and the suspicions that no check has confirmed yet.
type checks struct {
	suspect        bool   // the pod may have failed, so others are preferred; set by Pool.SetSuspect
	delivering     bool   // as of the last tick, the pod has output although its checks fail
	outages        uint32 // how often the checks have taken the pod out of rotation
	pendingRetries int    // failed requests that are being retried on another pod
	latest         verdict.Checks
	wentDown       time.Time // when the checks last found the server down
}

// record stores next, a new result of the checks.
func (c *checks) record(now time.Time, next verdict.Checks) {
	c.latest = next
	if next.Down() {
		c.wentDown = now
	}
}

// forget discards the latest result, and the suspicion that Pool.SetSuspect has raised.
func (c *checks) forget() { c.latest, c.suspect = verdict.Checks{}, false }

// noteOutput updates c.delivering from delivered, the time of the pod's last output.
func (c *checks) noteOutput(now, delivered time.Time) {
	c.delivering = !c.latest.Pass() && c.latest.Delivering(delivered, now)
}

// pass reports whether the checks pass, and the pod is not marked as suspect.
func (c *checks) pass() bool { return !c.suspect && c.latest.Pass() }

// timeOut reports whether the pod leaves its checks unanswered.
func (c *checks) timeOut() bool { return c.latest.Finding == verdict.Unanswered }

// SetChecks records c, the result of the health checks of the named model on the pod id, which may put the pod into rotation
// or take it out. It reports whether the pod may have restarted, in which case what the caller knows about the pod is out of
// date. Unknown pods and models are ignored.
func (p *Pool) SetChecks(now time.Time, id core.PodID, name core.ModelName, c verdict.Checks) (restarted bool) {
	defer p.notifyFree(name) // after the unlock
	p.mu.Lock()
	defer p.mu.Unlock()
	b := p.pods.backend(id, name)
	if b == nil {
		return false
	}
	p.models.wakeBackend(b)
	before := b.healthState(false)
	restarted = b.applyChecks(now, c, &p.options)
	if b.model.readmitExcess(now, &p.options) || b.healthState(false) != before {
		b.model.noteReady()
		p.events.statusChanged()
	}
	return restarted
}

// applyChecks records c, a new result of the health checks, and reports whether the pod may have restarted.
//
// Checks that time out discard no state, since the pod may only be busy. If the pod has delivered output by the time that
// it answers checks again, it is still the same process, and carries on without a slow start.
func (b *backend) applyChecks(now time.Time, c verdict.Checks, o *Options) (restarted bool) {
	b.noteDeath(now, c)
	b.sampleOutput(now)
	wasUp := b.ejection.state.Pod() != core.PodGone
	wasUnanswered := b.checks.timeOut()
	survived := wasUp && wasUnanswered && b.stall.delivered.After(b.checks.latest.Since)
	b.checks.record(now, c)
	b.sampleOutput(now)
	if c.Finding == verdict.Unanswered || c.Pass() && survived {
		return false
	}
	restarted = wasUp && (wasUnanswered || !c.Pass())
	if restarted {
		b.facts.reincarnate()
		b.checks.outages++
		b.cache.empty(now)
		b.stepOutlier(now, verdict.EventDown, o)
	}
	if c.Pass() {
		b.admit(now, c.Recovered, o)
	}
	return restarted
}

// admit puts a pod that passes its checks into rotation, with a slow start if it has recovered.
func (b *backend) admit(now time.Time, recovered bool, o *Options) {
	if !recovered {
		b.stepOutlier(now, verdict.EventKnown, o)
		return
	}
	wasWarming := b.ejection.state.Pod() == core.PodWarming
	b.stepOutlier(now, verdict.EventUp, o)
	if !wasWarming && b.ejection.state.Pod() == core.PodWarming {
		// A recovered pod is a new process, so earlier failures do not count against it.
		b.ejection.record.Forget()
		b.pace = pace{}
		b.cache.forget()
		b.forgetLimits()
		b.updateSlots(now, o)
	}
}

// evidence returns the facts from which package verdict judges the backend's health. It leaves out the backend's load.
func (b *backend) evidence() verdict.Evidence {
	return verdict.Evidence{
		Removed: !b.discovery.listed, Terminating: b.discovery.terminating, StandsBy: b.standsBy(),
		Finding: b.checks.latest.Finding, Delivering: b.checks.delivering,
		Requests: b.ejection.state.Pod(), Ejection: b.ejection.why,
		RefusesIdle: b.refusals.whileIdle,
		Stalled:     b.stall.stalled, StallProven: b.stall.failing || b.stall.hung,
		AllStalled: b.stall.stalled && b.model.health.stalls.stalledPods >= b.model.health.stalls.takingPods,
	}
}

// healthState returns the backend's verdict, which says whether the pod gets requests, and why. noRoom says that the backend
// has no free slot, which only decides between the verdicts full and serving.
func (b *backend) healthState(noRoom bool) verdict.Verdict {
	e := b.evidence()
	e.NoRoom = noRoom
	return verdict.Of(&e)
}

// responsive reports whether the pod passes its health checks, or misses them only because it is busy.
func (b *backend) responsive() bool {
	if b.checks.latest.Pass() {
		return true
	}
	e := b.evidence()
	return e.Responsive()
}

// state returns whether the backend is ready, in slow start, ejected, draining or gone, from discovery, health checks and
// the results of requests.
func (b *backend) state() core.PodState {
	if b.discovery.listed && verdict.Untroubled(b.discovery.terminating || b.discovery.unready, b.checks.latest.Finding) {
		return b.ejection.state.Pod()
	}
	return b.healthState(false).State
}

// fenced reports whether the pod is stalled, and so is in rotation only for requests that no other pod can serve.
func (b *backend) fenced() bool { return b.stall.stalled && b.healthState(false).Fenced }

// verdict returns whether the pod is serving, full, paused, failing or dead, and why. It takes the pod's load into account.
func (b *backend) verdict(now time.Time) verdict.Verdict {
	v := b.healthState(b.load(now) >= b.admits(b.open()) || b.refusals.isPaused(now))
	if v.Why == "" && b.pace.isPassedOver {
		v.Why = fmt.Sprintf("%sit takes about %.0f times as long as the fast pods for like requests", SlowPrefix, b.pace.factor())
	}
	return v
}

// Verdict returns the current condition of the lease's pod: serving, full, paused, failing or dead, whether the pod is in
// rotation, and why. It may be called after [Lease.Done], for example to see whether a pod that failed the request is still
// down.
func (l *Lease) Verdict(now time.Time) verdict.Verdict {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	return l.backend.verdict(now)
}

// PodWentDown reports whether health checks have found the pod's server or engine down since the lease was claimed. If so,
// the pod caused the request's failure, whatever error the request got. It may be called after [Lease.Done].
func (l *Lease) PodWentDown() bool {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	return l.podWentDownLocked()
}

func (l *Lease) podWentDownLocked() bool {
	b := l.backend
	return b.checks.latest.Down() || !l.slot.none && b.checks.wentDown.After(l.arrival.at)
}

// LastPassedCheck reports whether the health checks of the lease's pod time out now. If so, began is the start of the latest
// check that the pod passed, and a request that was sent after that time may have caused the pod to pause.
func (l *Lease) LastPassedCheck() (began time.Time, timesOut bool) {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	return l.backend.checks.latest.Passed, l.backend.checks.timeOut()
}

// trusted reports whether the pod is free of suspicion: it is not marked as suspect, no request that it failed is being
// retried, it passes its health checks, and it does not stand by. Other pods get requests only when no trusted pod has a
// free slot.
func (b *backend) trusted() bool {
	return b.checks.pass() && b.checks.pendingRetries == 0 && !b.standsBy()
}

// SetSuspect sets whether a pod is suspected of having failed. A suspect pod
// gets requests only when no other pod has a free slot.
func (p *Pool) SetSuspect(id core.PodID, name core.ModelName, suspect bool) {
	p.mu.Lock()
	if b := p.pods.backend(id, name); b != nil {
		b.checks.suspect = suspect
	}
	p.mu.Unlock()
	if !suspect {
		p.notifyFree(name)
	}
}

// MarkSuspect marks the pod as suspect while a request that ended with
// [core.EndFailed] is retried elsewhere. Other pods are preferred until
// [Lease.RecordFailure] or [Lease.ClearSuspicion]. A pod that fails immediately always has free
// slots, and would otherwise attract all new requests.
func (l *Lease) MarkSuspect() { l.setSuspect(true) }

// ClearSuspicion undoes [Lease.MarkSuspect], if that was called, so that other pods are no longer preferred because of this
// request's failure.
func (l *Lease) ClearSuspicion() { l.setSuspect(false) }

func (l *Lease) setSuspect(suspect bool) {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	l.setSuspectLocked(suspect)
}

func (l *Lease) setSuspectLocked(suspect bool) {
	switch {
	case suspect && !l.state.suspect:
		l.backend.checks.pendingRetries++
	case !suspect && l.state.suspect:
		l.backend.checks.pendingRetries--
	}
	l.state.suspect = suspect
}

// A pod that Kubernetes marks unready may be warming up, or may just be too busy for its readiness probe, or have lost its
// kubelet. It therefore stays in rotation and keeps its requests, but stands by: it gets new requests only when the ready pods
// cannot take them. If no ready pod works, readiness makes no difference.

// standsBy reports whether the pod is unready while its model has a ready pod that works.
func (b *backend) standsBy() bool { return b.discovery.unready && b.model.hasReady }

// noteReady updates m.hasReady.
func (m *model) noteReady() {
	works := func(b *backend) bool { return !b.discovery.unready && b.open() > 0 && !b.stall.stalled }
	m.hasReady = slices.ContainsFunc(m.backends, works)
}

// dropStandbys drops the candidates that stand by if another pod can take the request, now or once its guessed limit has risen.
func (choice *podChoice) dropStandbys(now time.Time) {
	if !slices.ContainsFunc(choice.backends, (*backend).standsBy) {
		return
	}
	choice.prefer(func(b *backend) bool { return !b.standsBy() })
	isAtGuess := func(b *backend) bool {
		return !b.discovery.unready && b.size.Basis == capacity.Guessed && !b.pod.small && b.expectedLoad(now) >= b.size.Admits
	}
	if choice.backends[0].standsBy() && slices.ContainsFunc(choice.full, isAtGuess) {
		choice.truncate(0)
	}
}

// offered returns the slots of a pod in rotation on which directors may plan. A pod that stands by offers only those in use.
// A pod that is passed over offers those in use, or as many as a fast pod would need for the same work.
func (b *backend) offered(now time.Time) int {
	open, shared := b.open(), b.sharedLoad(now)
	if b.standsBy() {
		return max(0, min(open, b.load(now))-shared)
	}
	if b.pace.isPassedOver {
		open = min(open, max(1, b.load(now), int(float64(open)/b.pace.factor())))
	}
	return max(min(1, open), open-shared)
}
