package pool

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/pool/capacity"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

// SetState records st, the result of a health check of the named model on the pod id, which may put the pod into rotation or
// take it out. It returns the state that the pod had before. For an unknown pod or model it does nothing and returns
// [regions.PodGone].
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

// SetChecks records c, the result of the health checks of the named model on the pod id. Unlike [Pool.SetState], it
// distinguishes a busy or paused pod from a dead one. It reports whether the pod may have restarted, in which case what the
// caller knows about the pod is out of date.
func (p *Pool) SetChecks(now time.Time, id regions.PodID, name regions.ModelName, c verdict.Checks) (restarted bool) {
	_, restarted = p.setChecks(now, id, name, c)
	return restarted
}

func (p *Pool) setChecks(now time.Time, id regions.PodID, name regions.ModelName, c verdict.Checks) (old regions.PodState, restarted bool) {
	defer p.notifyFree(name) // after the unlock
	p.mu.Lock()
	defer p.mu.Unlock()
	b := p.backendLocked(id, name)
	if b == nil {
		return regions.PodGone, false
	}
	p.wakeLocked(b)
	before := b.judge(false)
	restarted = b.applyChecks(now, c, &p.options)
	if p.readmitExcessLocked(now, b.model) || b.judge(false) != before {
		b.model.noteReady()
		p.notify()
	}
	return before.State, restarted
}

// applyChecks records c, a new result of the health checks, and reports whether the pod may have restarted.
//
// Checks that time out discard no state, since the pod may only be busy. If the pod has delivered output by the time that
// it answers checks again, it is still the same process, and carries on without a slow start.
func (b *backend) applyChecks(now time.Time, c verdict.Checks, o *Options) (restarted bool) {
	b.noteDeath(now, c)
	b.sampleOutput(now)
	wasUp := b.outlier.Pod() != regions.PodGone
	wasUnanswered := b.probed.Finding == verdict.Unanswered
	survived := wasUp && wasUnanswered && b.stall.delivered.After(b.probed.Since)
	b.probed = c
	b.sampleOutput(now)
	if c.Down() {
		b.wentDown = now
	}
	if c.Finding == verdict.Unanswered || c.Pass() && survived {
		return false
	}
	restarted = wasUp && (wasUnanswered || !c.Pass())
	if restarted {
		b.incarnation = new(incarnation)
		b.outages++
		b.emptyCache(now)
		b.step(now, verdict.EventDown, o)
	}
	if c.Pass() {
		b.admit(now, c.Recovered, o)
	}
	return restarted
}

// admit puts a pod that passes its checks into rotation, with a slow start if it has recovered.
func (b *backend) admit(now time.Time, recovered bool, o *Options) {
	if !recovered {
		b.step(now, verdict.EventKnown, o)
		return
	}
	wasWarming := b.outlier.Pod() == regions.PodWarming
	b.step(now, verdict.EventUp, o)
	if !wasWarming && b.outlier.Pod() == regions.PodWarming {
		// A recovered pod is a new process, so earlier failures do not count against it.
		b.record.Forget()
		b.pace = 0
		b.cache = cache{emptied: b.cache.emptied, book: b.cache.book} // running requests are in the book
		b.forgetLimits()
		b.updateSlots(now, o)
	}
}

// evidence returns the facts from which package verdict judges the backend's health. It leaves out the backend's load.
func (b *backend) evidence() verdict.Evidence {
	return verdict.Evidence{
		Removed: !b.listed, Terminating: b.terminating, StandsBy: b.standsBy(),
		Finding: b.probed.Finding, Delivering: b.delivering,
		Requests: b.outlier.Pod(), Ejection: b.why,
		RefusesIdle: b.refusesIdle,
		Stalled:     b.stall.stalled, StallProven: b.stall.failing || b.stall.hung,
		AllStalled: b.stall.stalled && b.model.health.stalledPods >= b.model.health.takingPods,
	}
}

// judge returns the backend's verdict, which says whether the pod gets requests, and why. noRoom says that the backend has
// no free slot, which only decides between the verdicts full and serving.
func (b *backend) judge(noRoom bool) verdict.Verdict {
	e := b.evidence()
	e.NoRoom = noRoom
	return verdict.Of(&e)
}

// responsive reports whether the pod passes its health checks, or misses them only because it is busy.
func (b *backend) responsive() bool {
	if b.probed.Pass() {
		return true
	}
	e := b.evidence()
	return e.Responsive()
}

// state returns whether the backend is ready, in slow start, ejected, draining or gone, from discovery, health checks and
// the results of requests.
func (b *backend) state() regions.PodState {
	if b.listed && verdict.Untroubled(b.terminating || b.unready, b.probed.Finding) {
		return b.outlier.Pod()
	}
	return b.judge(false).State
}

// fenced reports whether the pod is stalled, and so is in rotation only for requests that no other pod can serve.
func (b *backend) fenced() bool { return b.stall.stalled && b.judge(false).Fenced }

// verdict returns whether the pod is serving, full, paused, failing or dead, and why. It takes the pod's load into account.
func (b *backend) verdict(now time.Time) verdict.Verdict {
	return b.judge(b.load(now) >= b.admits(b.open()) || now.Before(b.fullUntil))
}

// Verdict returns the current condition of the lease's pod: serving, full, paused, failing or dead, whether the pod is in
// rotation, and why. It may be called after [Lease.Done], for example to see whether a pod that failed the request is still
// down.
func (l *Lease) Verdict(now time.Time) verdict.Verdict {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	return l.backend.verdict(now)
}

// Lost reports whether health checks have found the pod's server or engine down since the lease was claimed. If so, the pod
// caused the request's failure, whatever error the request got. It may be called after [Lease.Done].
func (l *Lease) Lost() bool {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	return l.lost()
}

func (l *Lease) lost() bool {
	b := l.backend
	return b.probed.Down() || !l.slotless && b.wentDown.After(l.claimedAt)
}

// LastAnswered reports whether the health checks of the lease's pod time out now. If so, began is the start of the latest
// check that the pod passed, and a request that was sent after that time may have caused the pod to pause.
func (l *Lease) LastAnswered() (began time.Time, timesOut bool) {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	return l.backend.probed.Passed, l.backend.probed.Finding == verdict.Unanswered
}

// trusted reports whether the pod is free of suspicion: it is not marked as suspect, no request that it failed is being
// retried, it passes its health checks, and it does not stand by. Other pods get requests only when no trusted pod has a
// free slot.
func (b *backend) trusted() bool {
	return !b.suspect && b.pendingRetries == 0 && b.probed.Pass() && !b.standsBy()
}

// SetSuspect sets whether a pod is suspected of having failed. A suspect pod
// gets requests only when no other pod has a free slot.
func (p *Pool) SetSuspect(id regions.PodID, name regions.ModelName, suspect bool) {
	p.mu.Lock()
	if b := p.backendLocked(id, name); b != nil {
		b.suspect = suspect
	}
	p.mu.Unlock()
	if !suspect {
		p.notifyFree(name)
	}
}

// Doubt marks the pod as suspect while a request that ended with
// [regions.EndFailed] is retried elsewhere. Other pods are preferred until
// [Lease.Blame] or [Lease.Trust]. A pod that fails immediately always has free
// slots, and would otherwise attract all new requests.
func (l *Lease) Doubt() { l.setSuspect(true) }

// Trust undoes [Lease.Doubt], if that was called, so that other pods are no longer preferred because of this request's
// failure.
func (l *Lease) Trust() { l.setSuspect(false) }

func (l *Lease) setSuspect(suspect bool) {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	l.setSuspectLocked(suspect)
}

func (l *Lease) setSuspectLocked(suspect bool) {
	switch {
	case suspect && !l.suspect:
		l.backend.pendingRetries++
	case !suspect && l.suspect:
		l.backend.pendingRetries--
	}
	l.suspect = suspect
}

// A pod that Kubernetes marks unready may be warming up, or may just be too busy for its readiness probe, or have lost its
// kubelet. It therefore stays in rotation and keeps its requests, but stands by: it gets new requests only when the ready pods
// cannot take them. If no ready pod works, readiness makes no difference.

// standsBy reports whether the pod is unready while its model has a ready pod that works.
func (b *backend) standsBy() bool { return b.unready && b.model.hasReady }

// noteReady updates m.hasReady.
func (m *model) noteReady() {
	m.hasReady = slices.ContainsFunc(m.backends, func(b *backend) bool { return !b.unready && b.open() > 0 && !b.stall.stalled })
}

// dropStandbys drops the candidates that stand by if another pod can take the request, now or once its guessed limit has risen.
func (choice *podChoice) dropStandbys(now time.Time) {
	if !slices.ContainsFunc(choice.backends, (*backend).standsBy) {
		return
	}
	choice.prefer(func(b *backend) bool { return !b.standsBy() })
	isAtGuess := func(b *backend) bool {
		return !b.unready && b.size.Basis == capacity.Guessed && !b.pod.small && b.load(now)+b.unreportedByPeers(now) >= b.size.Admits
	}
	if choice.backends[0].standsBy() && slices.ContainsFunc(choice.full, isAtGuess) {
		choice.truncate(0)
	}
}

// offered returns the slots of a pod in rotation on which directors may plan. A pod that stands by offers only those in use.
func (b *backend) offered(now time.Time) int {
	open, shared := b.open(), b.sharedLoad(now)
	if b.standsBy() {
		return max(0, min(open, b.load(now))-shared)
	}
	return max(min(1, open), open-shared)
}
