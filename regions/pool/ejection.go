package pool

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

// ejection is a backend's state for outlier detection and slow start, which derives from the results of its requests.
type ejection struct {
	state  verdict.OutlierState
	record balance.Record
	why    string // the reason for the last ejection
}

// reset returns to the state of a pod that has never been in rotation.
func (e *ejection) reset() {
	e.state = verdict.OutlierState{}
	e.record.Forget()
}

// stepOutlier passes an event of the given kind to the backend's outlier detection, which tracks its ejection and slow start.
//
// Slow start pauses while a stream awaits its first token. A response that is not streamed is silent until its end, which
// can take minutes, so it pauses slow start only on a pod that is being tested after an ejection.
func (b *backend) stepOutlier(now time.Time, kind verdict.EventKind, o *Options) {
	isOnTrial := b.ejection.state.Trial() && b.ejection.record.Waited() > 0
	waited := len(b.streams.starting) > 0 || isOnTrial
	b.ejection.state = o.Outlier.Step(b.ejection.state, verdict.Event{Kind: kind, Slots: b.size.Slots, Waited: waited}, now)
}

// maybeEjectLocked ejects a backend that has failed too many requests in a row.
func (p *Pool) maybeEjectLocked(now time.Time, b *backend) {
	if b.state().Takes() && p.options.Outlier.Errs(&b.ejection.state) {
		p.ejectLocked(now, b, "consecutive requests failed")
	}
}

// ejectLocked ejects b and reports whether it did. It does not if more than half of the model's pods would then be ejected.
// why is the explanation for operators.
func (p *Pool) ejectLocked(now time.Time, b *backend, why string) bool {
	if !verdict.MayEject(b.model.countEjected()) {
		return false
	}
	p.models.wakeBackend(b)
	b.stepOutlier(now, verdict.EventEjected, &p.options)
	b.ejection.record.Forget()
	b.ejection.why = why
	p.events.metrics.ejections.WithLabelValues(string(b.model.name), "errors").Inc()
	p.events.statusChanged()
	return true
}

// Before [Lease.EjectBroken] ejects a pod, the pod must have had contrastsPerRunning errors that followed a success on
// another pod, for each other request that is still running on it. A slow but healthy pod may yet serve those requests.
const contrastsPerRunning = 4

// EjectBroken ejects the lease's pod for failing requests of a kind that other pods serve, and reports whether it did.
// senders is the number of senders that got errors from the pod, and errors is the total number of those errors. contrasts
// counts the errors that followed a success on another pod. The errors of a few senders cannot eject a pod that other
// senders use. Call it before [Lease.Done].
func (l *Lease) EjectBroken(now time.Time, senders, errors, contrasts int) bool {
	p := l.pool
	b := l.backend
	p.mu.Lock()
	defer p.mu.Unlock()
	hasQuorum := senders > sender.Doubted(b.model.traffic.recentSenders(now))
	mayBeSlow := (b.requests.inFlight-1)*contrastsPerRunning > contrasts
	if p.options.Outlier.Errors == 0 || !b.state().Takes() || !hasQuorum || mayBeSlow {
		return false
	}
	ejected := p.ejectLocked(now, b, "it fails requests like those that other pods serve")
	if ejected {
		b.requests.failed += uint64(max(0, errors))
	}
	return ejected
}

// countEjected returns how many of a model's pods pass their health checks, and how many of those are ejected. At most half
// of those pods may be ejected.
func (m *model) countEjected() (taking, ejected int) {
	for _, b := range m.backends {
		if !b.discovery.isStaying() || !b.responsive() {
			continue
		}
		taking++
		if b.ejection.state.Pod() == core.PodEjected {
			ejected++
		}
	}
	return taking, ejected
}

// readmitExcess readmits pods, earliest ejection expiry first, until at
// most half are ejected. It reports whether it readmitted any.
func (m *model) readmitExcess(now time.Time, o *Options) bool {
	readmitted := false
	for verdict.TooManyEjected(m.countEjected()) {
		var first *backend
		for _, b := range m.backends {
			endsFirst := first == nil || b.ejection.state.Until().Before(first.ejection.state.Until())
			if b.state() == core.PodEjected && b.responsive() && endsFirst {
				first = b
			}
		}
		if first == nil {
			return readmitted
		}
		first.stepOutlier(now, verdict.EventPardoned, o)
		readmitted = true
	}
	return readmitted
}

// RecordFailure counts the lease's request, which ended with [core.EndFailed], as a failure of the pod. Call it once
// another pod has served the same request, which shows that the request was valid.
func (l *Lease) RecordFailure(now time.Time) {
	p := l.pool
	b := l.backend
	p.mu.Lock()
	defer p.mu.Unlock()
	l.setSuspectLocked(false)
	b.requests.failed++
	b.stepOutlier(now, verdict.EventRefused, &p.options)
	p.maybeEjectLocked(now, b)
}
