package pool

import (
	"fmt"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

const (
	// compareEvery is how often pod latencies are compared, which takes 50 µs
	// for 100 pods.
	compareEvery = 500 * time.Millisecond

	// saturatedAfter is how long a pool must stay full before pods ejected for latency are
	// readmitted. By then, waiting in the queue takes longer than a slow pod's time to first byte.
	// Being full for shorter periods is normal at 90% load.
	saturatedAfter = 30 * time.Second
)

// ejection is a backend's state for outlier detection and slow start, which derives from the results of its requests.
type ejection struct {
	pace          regions.Permille // how much slower than the other pods it serves, for balancing; zero until known
	state         verdict.OutlierState
	record        balance.Record
	plausiblePace regions.Permille // the highest median pace at which the pod may be ejected as slow; see confirmPace
	why           string           // the reason for the last ejection
	slow          bool             // the last ejection was for latency
}

// forgetLatencies discards the pod's latencies, because they no longer describe the pod.
func (e *ejection) forgetLatencies() {
	e.record.Forget()
	e.pace = 0
}

// reset returns to the state of a pod that has never been in rotation.
func (e *ejection) reset() {
	e.state = verdict.OutlierState{}
	e.forgetLatencies()
}

// confirmPace sets the highest pace at which a request with the given pace makes it credible that the pod is slow. A higher
// median may come from requests that waited inside the pod, and so ejects no pod. showsSpeed means that this request has not
// waited. A stream confirms any median, because its pace already leaves out the wait for other prompts.
func (e *ejection) confirmPace(pace regions.Permille, showsSpeed, isStream bool) {
	switch {
	case !showsSpeed:
		if e.plausiblePace == slowestPace {
			e.plausiblePace = 0 // an earlier stream's confirmation does not extend to requests that have waited
		}
	case isStream:
		e.plausiblePace = slowestPace
	case pace > regions.Whole:
		e.plausiblePace = 2 * pace
	default:
		e.plausiblePace = 0
	}
}

// comparison is the state from which a model's pods are found to be slow.
type comparison struct {
	median    regions.Permille // the median of the pods' paces when they were last compared
	pods      int              // the number of pods whose paces were last compared
	fullSince time.Time        // when the pool became full; zero while a slot is free
}

// saturated reports whether the pool has been full so long that it needs even its slow pods.
func (c *comparison) saturated(now time.Time) bool {
	return !c.fullSince.IsZero() && now.Sub(c.fullSince) >= saturatedAfter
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

// checkSaturationLocked tracks how long a model's pool has been full, and after saturatedAfter returns the pods that were
// ejected as slow to rotation. It reports whether it readmitted any.
func (p *Pool) checkSaturationLocked(now time.Time, m *model) bool {
	full := false
	for _, b := range m.backends {
		if open := b.open(); open > 0 {
			if b.hasFreeSlot(now, open) {
				m.comparison.fullSince = time.Time{}
				return false
			}
			full = true
		}
	}
	if full && m.comparison.fullSince.IsZero() {
		m.comparison.fullSince = now
	}
	readmitted := false
	for _, b := range m.backends {
		if m.comparison.saturated(now) && b.ejection.slow && b.state() == regions.PodEjected {
			b.stepOutlier(now, verdict.EventPardoned, &p.options)
			readmitted = true
		}
	}
	return readmitted
}

// hasFreeSlot reports whether a backend in rotation could start a request at once.
func (b *backend) hasFreeSlot(now time.Time, open int) bool {
	if b.pod.isCrowded() { // candidate sums over all the pod's models, which for each model would take quadratic time
		return b.load(now) < min(open, b.admits(open))
	}
	c, room := b.candidate(now, open)
	return room && c.ModelInFlight < open
}

// compareLocked compares the paces of a model's pods. It records how much slower than the median each pod is, so that slower
// pods get fewer requests, and ejects the pods that are failing or much too slow.
func (p *Pool) compareLocked(now time.Time, m *model) {
	p.scratch.paces = p.scratch.paces[:0]
	p.scratch.serviceTimes = p.scratch.serviceTimes[:0]
	for _, b := range m.backends {
		if pace, n := b.ejection.record.Pace(now); b.state().Takes() && n >= p.options.Outlier.Samples {
			p.scratch.paces = append(p.scratch.paces, pace)
		}
		if b.ejection.record.Residence.Samples(now, p.options.HalfLife) > 0 {
			p.scratch.serviceTimes = append(p.scratch.serviceTimes, b.ejection.record.Residence.Value())
		}
	}
	m.comparison.median = verdict.Median(p.scratch.paces)
	m.comparison.pods = len(p.scratch.paces)
	service := verdict.Median(p.scratch.serviceTimes)
	for _, b := range m.backends {
		own := &b.ejection.record.Residence
		b.ejection.pace = verdict.ResidencePace(own.Value(), own.Samples(now, p.options.HalfLife), service)
	}
	for _, b := range m.backends {
		p.maybeEjectLocked(now, b)
	}
}

// maybeEjectLocked ejects a failing or slow backend, unless more than half of
// the pool would then be ejected.
func (p *Pool) maybeEjectLocked(now time.Time, b *backend) {
	if !b.state().Takes() {
		return
	}
	policy := &p.options.Outlier
	m, c := b.model, &b.model.comparison
	pace, n := b.ejection.record.Pace(now)
	isConfirmed := pace <= b.ejection.plausiblePace
	evidence := n
	if b.ejection.slow && b.ejection.state.Trial() {
		evidence = policy.Samples // a trial only has to confirm the samples that ejected the pod
	}
	var reason, why string
	switch {
	case policy.Errs(&b.ejection.state):
		reason = "errors"
		why = "consecutive requests failed"
	case isConfirmed && !c.saturated(now) && policy.Slow(&b.ejection.state, pace, n, c.median, c.pods, m.latency.firstByte.Value()) &&
		(policy.Clearly(pace, evidence, c.median) || m.canSpare(now, b)):
		reason = "slow"
		why = fmt.Sprintf("time to first byte is %.1f times the pool's median", float64(pace)/float64(c.median))
	default:
		return
	}
	p.ejectLocked(now, b, reason, why)
}

// showsSpeed reports whether the request's latency reflects the speed of its pod. It does not if the request waited behind
// other requests or ran in one batch with them, since the latency then shows only how long those requests were. Nor does it
// if the pod had to load the model.
func (l *Lease) showsSpeed() bool {
	runsBesideOthers := l.stream.producing || l.backend.facts.Generated > 0
	endedMeanwhile := l.backend.requests.ended - l.arrival.ended
	if l.state.done {
		endedMeanwhile--
	}
	waitedForNone := l.arrival.onlyOwn && (l.arrival.inFlight == 0 || endedMeanwhile == 0)
	startedAtOnce := waitedForNone || runsBesideOthers && !l.mayBeQueued()
	return startedAtOnce && !l.arrival.loads
}

// ejectLocked ejects b and reports whether it did. It does not if more than half of the model's pods would then be ejected.
// reason is the label for the metric, and why is the explanation for operators.
func (p *Pool) ejectLocked(now time.Time, b *backend, reason, why string) bool {
	if !verdict.MayEject(b.model.countEjected()) {
		return false
	}
	p.wakeLocked(b)
	b.stepOutlier(now, verdict.EventEjected, &p.options)
	b.ejection.forgetLatencies()
	b.ejection.why = why
	b.ejection.slow = reason == "slow"
	p.metrics.ejections.WithLabelValues(string(b.model.name), reason).Inc()
	p.notify()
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
	ejected := p.ejectLocked(now, b, "errors", "it fails requests like those that other pods serve")
	if ejected {
		b.requests.failed += uint64(max(0, errors))
	}
	return ejected
}

// maxLoadAfterEjection limits the ejection of a moderately slow pod: it is ejected only if the
// other pods would then have at most 85% of their slots in use.
const maxLoadAfterEjection regions.Permille = 850

// canSpare reports whether the other pods can absorb a slow pod's load. If they cannot, a
// moderately slow pod is better kept: it already gets fewer requests, ejecting it would make every
// client queue, and in a full pool a pod can look slow by chance.
func (m *model) canSpare(now time.Time, slow *backend) bool {
	held := 0
	room := 0
	for _, b := range m.backends {
		held += b.load(now)
		if b != slow {
			room += b.open()
		}
	}
	return held*int(regions.Whole) <= room*int(maxLoadAfterEjection)
}

// countEjected returns how many of a model's pods pass their health checks, and how many of those are ejected. At most half
// of those pods may be ejected.
func (m *model) countEjected() (taking, ejected int) {
	for _, b := range m.backends {
		if !b.discovery.isStaying() || !b.responsive() {
			continue
		}
		taking++
		if b.ejection.state.Pod() == regions.PodEjected {
			ejected++
		}
	}
	return taking, ejected
}

// readmitExcessLocked readmits pods, earliest ejection expiry first, until at
// most half are ejected. It reports whether it readmitted any.
func (p *Pool) readmitExcessLocked(now time.Time, m *model) bool {
	readmitted := false
	for verdict.TooManyEjected(m.countEjected()) {
		var first *backend
		for _, b := range m.backends {
			endsFirst := first == nil || b.ejection.state.Until().Before(first.ejection.state.Until())
			if b.state() == regions.PodEjected && b.responsive() && endsFirst {
				first = b
			}
		}
		if first == nil {
			return readmitted
		}
		first.stepOutlier(now, verdict.EventPardoned, &p.options)
		readmitted = true
	}
	return readmitted
}

// RecordFailure counts the lease's request, which ended with [regions.EndFailed], as a failure of the pod. Call it once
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
