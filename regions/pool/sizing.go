package pool

import (
	"cmp"
	"math"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/pool/capacity"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

const (
	// gaugesFor is how long the pool relies on an engine's report of its queue length. Without a newer report, the pool
	// then infers the queue from late first tokens. 15 s spans three scrapes of an idle pod, which is scraped every 5 s.
	gaugesFor = 15 * time.Second

	// A stream is overdue if it has no first token after overdueFactor times the usual delay plus
	// overdueSlack. The margin allows for a prefix cache miss, and for the pod reading a few other
	// prompts first.
	overdueFactor = 3
	overdueSlack  = 500 * time.Millisecond

	// minOverdue is how many streams must be overdue before the pool concludes that requests are
	// queued inside the pod. A single stream may be slow for reasons of its own, such as an image
	// to download or a grammar to compile.
	minOverdue = 2

	// silentAfter is how long a pod must hold requests without any output before the estimate of its size treats it as
	// silent. It spans two scrapes of a busy pod, because the engine's token counter may be the only sign of output.
	silentAfter = 2 * time.Second

	// foundFor is how long the size at which one pod was found full also applies to the model's pods that have no limit of
	// their own.
	foundFor = 5 * time.Second
)

// open returns the number of usable slots, occupied or not. It is zero exactly
// when the backend is out of rotation.
func (b *backend) open() int {
	if !b.state().Takes() {
		return 0
	}
	return b.outlier.Open(b.slots)
}

// admits returns the load at which the backend gets no more requests. open is its number of open slots. During slow start, a
// pod with a known limit is held to its open slots. A pod without such a limit is not, unless it is being tested after an
// ejection.
func (b *backend) admits(open int) int {
	hasLimit := !b.rampsByWeight && b.size.Admits < capacity.Unlimited
	isLimited := hasLimit || b.outlier.Trial()
	if isSlowed := open < b.slots && isLimited; isSlowed || open == 0 {
		return open
	}
	return b.size.Admits
}

// proof returns how many requests the pod can be relied on to run at once, and whether it is known to be full at that number.
func (b *backend) proof(now time.Time, o *Options) capacity.Proof {
	given, _ := b.given(now, o)
	return b.estimator.Proof(given, b.size)
}

// parallel returns how many requests the pod can be expected to run at once. If the pod's size is stated, its slots count
// in full. So do those of an engine with a token counter, because such an engine batches requests and runs fewer than its
// best only briefly. Any other engine may run one request at a time, so only the concurrency that was observed counts.
func (b *backend) parallel() int {
	switch shown := b.estimator.Shown(); {
	case b.source != regions.SlotsLearned, b.facts.Generated > 0:
		return max(b.slots, shown.Running)
	case shown.Full:
		return max(1, min(shown.Running, b.model.parallel))
	default:
		return max(1, b.model.parallel)
	}
}

// mayQueue reports whether the pod, which holds inFlight requests, may be sent another request that will have to wait
// inside it. It may not if that would exceed the operator's maximum or a limit learned from the pod's refusals, or during
// the pause after a refusal.
func (b *backend) mayQueue(now time.Time, inFlight int, o *Options) bool {
	given, _ := b.given(now, o)
	limit := b.estimator.Refusals.Slots(cmp.Or(given.Configured, math.MaxInt))
	return inFlight < limit && !now.Before(b.fullUntil)
}

// mayBeFull reports whether the pod's requests may take all its real slots although b.slots says otherwise. That is
// possible if b.slots is only an estimate, no pod of the model has been seen to run more requests at once, and the engine
// has no token counter that would show it working.
func (b *backend) mayBeFull() bool {
	return b.source == regions.SlotsLearned && b.facts.Generated <= 0 && b.inFlight >= b.model.parallel
}

// recordOvertaking updates the most requests that a pod of the model has been seen to run at once, after this pod has
// responded to a request. held is the number of other requests that the pod had when that request was sent, and ended is
// the value of b.ended at that time. Engines start requests in order, so the request ran beside all of those others that
// have not ended since.
func (b *backend) recordOvertaking(held int, ended uint64) {
	b.model.parallel = max(b.model.parallel, 1+held-int(b.ended-ended))
}

// updateSlots recomputes the pod's slots and its limit on load. Pods of unknown size share one guess of their slots, so if
// this pod has raised that guess, updateSlots does the same for all the model's pods.
func (b *backend) updateSlots(now time.Time, o *Options) {
	// All pods of a model share one guess of their maximum slots. With a guess per pod, a slow pod, on
	// which requests pile up, would seem the largest and get even more requests.
	m := b.model
	if guess := b.workers.each(b.estimator.Guess()); guess > m.guess {
		m.guess = guess
		for _, other := range m.backends {
			other.resize(now, o)
		}
	}
	b.resize(now, o)
}

func (b *backend) resize(now time.Time, o *Options) {
	m := b.model
	given, source := b.given(now, o)
	b.size = b.estimator.Size(now, given)
	b.slots = b.size.Slots
	b.source = source
	replacesGuess := o.Infer && source == regions.SlotsConfigured && b.size.Basis == capacity.Stated && b.facts.Batch == 0
	b.rampsByWeight = b.size.Basis == capacity.Guessed || replacesGuess
	if b.size.Basis != capacity.Found {
		return
	}
	b.source = regions.SlotsLearned
	if b.state().Takes() {
		m.found = b.workers.each(b.slots)
		m.foundAt = now
	}
}

// refreshSlots updates the sizes of the model's pods as time passes. The limit that they have adopted from a full pod (see
// foundFor) expires for all of them at once, because the first pod to lose it would otherwise get the whole queue.
func (m *model) refreshSlots(now time.Time, o *Options) {
	if now.Sub(m.foundAt) >= foundFor {
		m.found = 0
	}
	for _, b := range m.backends {
		b.inferQueue(now, o)
		b.recoverFromRefusal(now)
		b.updateSlots(now, o)
	}
}

// given returns the estimator's inputs for this backend: the configured and reported maximums, the default, and the slots
// that are guessed for the model's pods. The second result is the source of the lowest maximum, or SlotsLearned if there is
// no maximum.
func (b *backend) given(now time.Time, o *Options) (capacity.Given, regions.SlotsSource) {
	f := &b.facts
	w := b.workers
	m := b.model
	g := capacity.Given{Configured: max(0, b.configured), Default: w.scale(max(1, o.DefaultSlots)), OwnQueue: f.OwnQueue}
	// KV cache memory can fill a pod far below a stated maximum, so the gauges matter even if there is such a maximum.
	hasGauges := now.Sub(b.gauged) < gaugesFor
	g.Gauged = hasGauges && f.Batch == 0
	g.Silent = b.stall.silent >= silentAfter
	slots := f.Slots
	source := f.Source
	if w != nil && w.Slots > 0 {
		slots = w.scale(w.Slots)
		source = w.Source
	}
	isStated := source == regions.SlotsReported || w != nil
	isLower := isStated && slots > 0 && slots <= g.Configured
	switch {
	case g.Configured > 0 && !isLower:
		return g, regions.SlotsConfigured
	case slots > 0 && source == regions.SlotsReported:
		g.Reported = slots
		return g, source
	case slots > 0 && source != regions.SlotsLearned:
		g.Configured = slots
		return g, source
	case slots > 0:
		g.Default = slots
	}
	if !o.Infer {
		g.Configured = g.Default
		return g, regions.SlotsLearned
	}
	g.Guess = w.scale(m.guess)
	g.Small = b.pod.small
	g.Batch = f.Batch
	g.Gauged = hasGauges
	if m.found > 0 {
		g.Sibling = w.scale(m.found)
	}
	return g, regions.SlotsLearned
}

// recordServed passes a completed request to the estimator. It returns the request's duration less the time that the
// request is estimated to have waited inside the pod; see [capacity.Estimator.Served].
func (b *backend) recordServed(now time.Time, sample capacity.Sample, o *Options) time.Duration {
	if !o.Infer || b.mayAwaitLoad(now.Add(-sample.Took)) {
		return sample.Took
	}
	given, _ := b.given(now, o)
	running := b.estimator.Served(now, given, sample)
	b.updateSlots(now, o)
	return running
}

// applyGauges passes f, a new reading of the pod's gauges, to the estimator. It withholds the counts of requests while late
// first tokens contradict them; see gaugedoubt.go.
func (b *backend) applyGauges(now time.Time, f regions.Facts, o *Options) {
	e := &b.estimator
	known := b.inFlight + b.reportedByPeers(now) + b.sharedLoad(now)
	if f.Batch > 0 && f.Waiting >= 0 {
		e.Pending(f.Batch, known, f.Waiting)
		b.gauged = now
		return
	}
	load := b.streamLoad(now)
	b.limitBackloggedSenders(now, &f, o)
	b.judgeGauges(now, b.compareQueue(now, load, f.Waiting, o))
	load.Running = f.Active
	load.Waiting = f.Waiting
	if b.pod.ranks.haveRoom() {
		load.Waiting = min(0, f.Waiting)
	}
	load.Plateau = b.model.plateau
	if b.doubt.holds(now) {
		load.Running = -1
		load.Waiting = -1
	}
	if e.Reported(now, b.size, capacity.Report{Load: load, KV: f.KV, Known: known}) {
		b.gauged = now
		b.model.plateau = cmp.Or(e.Queue.Plateau(), b.model.plateau)
	}
}

// holdLocked records that a request must wait in the gateway for the pods in choice.full, which may raise their limits.
func (p *Pool) holdLocked(now time.Time, choice *podChoice, m *model) {
	if now.Sub(m.held) < capacity.HoldEvery { // a queue retries whenever a request ends, which can be far more often
		return
	}
	m.held = now
	for _, b := range choice.full {
		b.hold(now, &p.options)
	}
}

// hold tells the estimator that a request is waiting because the pod is at its limit. If that limit is only a guess, the
// estimator may raise it, or ask for the pod's gauges to be read.
func (b *backend) hold(now time.Time, o *Options) {
	if b.load(now)+b.unreportedByPeers(now) < b.size.Admits {
		return
	}
	signs := capacity.Signs{Completion: b.model.residence.Value().Duration()}
	if len(b.starting) > 0 {
		signs.FirstToken = max(TickEvery, 2*b.model.firstTokenDue(b.prefill))
	}
	given, _ := b.given(now, o)
	opened, wantsGauges := b.estimator.Held(now, given, b.size, signs)
	if opened {
		b.updateSlots(now, o)
	}
	if wantsGauges && o.WantGauges != nil {
		o.WantGauges(b.pod.id)
	}
}

// inferQueue updates the slot limit of a pod that does not report its queue length, or has stopped
// reporting it. It treats streams whose first token is overdue as queued.
func (b *backend) inferQueue(now time.Time, o *Options) {
	if now.Sub(b.gauged) < gaugesFor {
		return
	}
	load := b.streamLoad(now)
	switch {
	case !o.Infer, b.streaming == 0, b.facts.Batch > 0, b.mayAwaitLoad(now):
		load = capacity.Load{Service: load.Service} // no evidence, so an old limit may lapse
	case load.Stalled: // the pod may be out of memory: leave a tenth free for running sequences to grow
		b.estimator.Filled(now, b.running(now))
		load.Running = max(capacity.MinInferred, load.Running-load.Running/10)
	case isBacklog(load):
		b.estimator.Backlogged(now, b.running(now))
		return
	case load.Waiting > 0:
		return // the cause may be one slow request or a backlog of prompts, so change nothing
	default:
		// Count only the streams that have started, because the other requests may be queued.
		load.Running = min(load.Running, b.running(now))
	}
	b.estimator.Queue = b.estimator.Queue.Queue(load, now)
}

// mayBeQueued reports whether the request may have waited inside its pod. That is so if, at claim time, the pod reported a
// queue or already held as many requests as it is known to run at once.
func (l *Lease) mayBeQueued() bool {
	b := l.backend
	isUntuned := l.pool.options.Infer && b.configured <= 0
	known := min(b.slots, max(1, b.estimator.Shown().Running))
	isBeyond := isUntuned && l.inFlight >= known
	return l.ahead > 0 || isBeyond
}

// Estimate returns the slots of the named model on the pod id if the pool has had to estimate them. It returns 0 if they are
// configured or reported, or if the pod is unknown.
func (p *Pool) Estimate(id regions.PodID, name regions.ModelName) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if b := p.backendLocked(id, name); b != nil && b.source == regions.SlotsLearned {
		return b.slots
	}
	return 0
}

// Time measures one of several requests that run under the one lease l (see [Lease.More]), so that the request counts toward
// the estimate of the pod's capacity as if it had a lease of its own. Call Time when the request is sent. Call the result,
// served, when the request is complete, before its slot is released.
func (l *Lease) Time(sent time.Time) (served func(now time.Time)) {
	p := l.pool
	b := l.backend
	p.mu.Lock()
	defer p.mu.Unlock()
	l.timed = true
	ticket := b.arrivals.Add(sent, max(0, b.inFlight-1), b.load(sent)-b.inFlight, b.ended)
	return func(now time.Time) {
		p.mu.Lock()
		defer p.mu.Unlock()
		b.recordServed(now, ticket.Sample(b.ended, now.Sub(sent)), &p.options)
	}
}

// checkProof discards what the pod has proven if current, the fingerprint of the model that the pod has now, differs from
// the version or configuration for which it was proven.
func (b *backend) checkProof(current regions.Fingerprint) {
	var unknown regions.Fingerprint
	if current == unknown {
		return
	}
	if b.provenFor != unknown && b.provenFor != current {
		b.forgetSize()
		b.model.shownSize = 0
		b.model.guess = 0
	}
	b.provenFor = current
}

// forgetLimits discards the limits that were learned for the pod. The pod's proof is kept until the pod contradicts it.
func (b *backend) forgetLimits() {
	b.estimator.DropLimits()
	b.refused = nil
	b.refusesIdle = false
	b.stall.limit = b.estimator.Queue
	b.stall.proof = b.estimator.Shown()
}

// forgetSize discards all that was learned about the pod's size, including its proof.
func (b *backend) forgetSize() {
	b.estimator = capacity.Estimator{}
	b.forgetLimits()
}

// An engine's gauges may report no queue although late first tokens show one. This file decides when the first tokens
// overrule the gauges, which are then said to be in doubt.

const (
	// hiddenFor is how long the gauges must miss a queue that late first tokens show before the gauges are ignored. It spans
	// several scrapes, so that a lag in the gauges cannot be the explanation.
	hiddenFor = 3 * time.Second
	// doubtFor is how long gauges are ignored after they have missed a queue that late first tokens showed. It is long
	// because the pod may be overfilled each time that its gauges are trusted again. The gauges are trusted sooner if they
	// and the first tokens agree on a queue.
	doubtFor = 5 * time.Minute
	// The gauges hide a queue if the number of overdue streams is more than hiddenFactor times the queue length that they
	// report.
	hiddenFactor = 4
)

// queueEvidence is the result of comparing an engine's reported queue length with the queue that late first tokens show.
type queueEvidence uint8

const (
	noQueueSeen   queueEvidence = iota // the first tokens do not prove a queue
	queueReported                      // the first tokens show a queue, and the gauges report it
	queueHidden                        // the first tokens show a queue that the gauges do not report
)

// compareQueue answers whether the pod's gauges miss a queue that late first tokens show. reported is the queue length in
// the gauges, and streams counts the overdue streams as waiting. The result is queueHidden if the gauges report far too
// short a queue, and queueReported if they roughly agree. It is noQueueSeen if the first tokens prove no queue, or the two
// cannot be compared. If queueHidden persists, the gauges are ignored.
func (b *backend) compareQueue(now time.Time, streams capacity.Load, reported int, o *Options) queueEvidence {
	isGenerating := b.streaming > 0 && b.stall.silent < silentAfter && !b.mayAwaitLoad(now)
	showsQueue := streams.Stalled || isBacklog(streams)
	isRouter := b.workers != nil // a queue at one worker does not mean that all workers are full
	switch {
	case !o.Infer, !showsQueue, !isGenerating, isRouter, reported < 0:
		return noQueueSeen
	case streams.Waiting <= hiddenFactor*reported:
		return queueReported
	case now.Sub(b.overduePassed) < evidenceFor:
		return noQueueSeen
	default:
		return queueHidden
	}
}

// judgeGauges decides whether to ignore the pod's gauges. evidence says whether their latest reading has missed a queue that
// late first tokens show. When the gauges begin to be ignored, the pod is marked as full at the number of requests that it
// runs, whatever size the gauges had seemed to prove.
func (b *backend) judgeGauges(now time.Time, evidence queueEvidence) {
	wereBelieved := !b.doubt.holds(now)
	b.doubt = b.doubt.after(now, evidence)
	if wereBelieved && b.doubt.holds(now) {
		b.gauged = time.Time{} // inferQueue takes over
		b.estimator.Queue = capacity.Limit{}
		b.estimator.Restore(now, capacity.Proof{})
		b.estimator.Filled(now, b.running(now))
	}
}

// gaugeDoubt records since when a pod's gauges have missed a queue that late first tokens show, and until when they are
// ignored. In the zero value, the gauges are trusted.
type gaugeDoubt struct{ hiddenSince, until time.Time }

func (d gaugeDoubt) after(now time.Time, evidence queueEvidence) gaugeDoubt {
	switch {
	case evidence == queueReported:
		return gaugeDoubt{}
	case evidence == noQueueSeen:
		d.hiddenSince = time.Time{}
	case d.hiddenSince.IsZero():
		d.hiddenSince = now
	case now.Sub(d.hiddenSince) >= hiddenFor:
		d.until = now.Add(doubtFor)
	}
	return d
}

// holds reports whether the engine's counts of requests are ignored now, because they have missed a queue.
func (d gaugeDoubt) holds(now time.Time) bool { return now.Before(d.until) }

// An engine's gauges may hide a queue (see gaugedoubt.go). If one sender alone fills such a queue, that sender seems to be
// atypical, so its late first tokens do not overrule the gauges. Only a request from another sender can show whether the
// pod has a queue or the sender's requests are just slow. Until then, the pool treats the queue as if the pod had refused
// that sender. That limits no other sender, and keeps the queue short for the next sender to arrive.

// senderBacklog tracks the overdue streams on one pod that its gauges do not report as queued. It includes the streams of
// unusually slow (atypical) senders, so that a queue which one sender fills alone is noticed.
type senderBacklog struct {
	since   time.Time   // since when the gauges have counted overdue streams as running, or zero
	running int         // the most requests that the pod has run since then
	senders []sender.ID // the latest atypical senders, kept because they may seem typical once the queue is short
	limited time.Time   // when a sender was last limited because of overdue streams
}

// limitBackloggedSenders compares f, a new report from the pod's engine, with the pod's overdue streams. If the reports have
// missed the queue that those streams show for hiddenFor, it lowers the pod's limit for each unusually slow (atypical)
// sender whose streams are overdue. If the model has only one sender, the missed queue instead counts toward ignoring the
// gauges.
func (b *backend) limitBackloggedSenders(now time.Time, f *regions.Facts, o *Options) {
	backlog := &b.senderBacklog
	streams := b.streamLoadOf(now, func(*Lease) bool { return true })
	// Requests that an engine is still preparing, as while it downloads an image, are in none of its gauges.
	countAsRunning := f.Active > streams.Running+streams.Waiting/2
	if !countAsRunning || b.compareQueue(now, streams, f.Waiting, o) != queueHidden {
		if now.Sub(backlog.limited) > hiddenFor { // a limited sender's short queue is not overdue at every report
			*backlog = senderBacklog{}
		}
		return
	}
	if backlog.since.IsZero() {
		backlog.since = now
	}
	backlog.running = max(backlog.running, streams.Running)
	if now.Sub(backlog.since) < hiddenFor {
		return
	}
	if isAlone := b.model.senders.Since(now.Add(-evidenceFor)) <= 1; isAlone {
		b.doubt.hiddenSince = backlog.since // with no other sender to compare, the hidden queue counts for the whole pod
		return
	}
	keepsQueueVisible := backlog.running + max(minOverdue, backlog.running/2)
	if atypical := b.model.speed.atypical; len(atypical) > 0 {
		backlog.senders = atypical
	}
	for _, by := range backlog.senders {
		if b.overdueOf(now, by) >= minOverdue {
			b.recordRefusal(now, by, keepsQueueVisible, o)
			backlog.limited = now
		}
	}
}

func (b *backend) overdueOf(now time.Time, by sender.ID) int {
	return b.streamLoadOf(now, func(l *Lease) bool { return l.by == by }).Waiting
}

// A server's gauge of running requests may cover only some of its GPUs. A limit that was learned from such a gauge would
// leave the other GPUs idle, so this file detects such gauges and ignores them.

const (
	// undercountPeriod is how far an engine's gauge of running requests may lag. To detect a gauge that counts too few, the
	// gauge is therefore compared with the lowest number of streams that were producing tokens in the current and the
	// previous period of this length.
	undercountPeriod = time.Second

	// A gauge of running requests is ignored if it misses more than 1/undercountTolerance of the streams that were producing
	// tokens. A smaller gap is normal: the engine may have preempted some streams, or have finished a stream that its client
	// is slow to read.
	undercountTolerance = 4
)

// fewestStreams tracks the lowest number of a backend's streams that were producing tokens at once, in the current and the
// previous undercountPeriod. A gauge of running requests that is far below that number is ignored.
type fewestStreams struct {
	current, previous int
	began             time.Time // when the current period began
}

func (f *fewestStreams) note(streaming int) { f.current = min(f.current, streaming) }

// recent returns the lowest number of streams in the current and the previous period. If a new period is due, recent begins
// it with streaming, the present number.
func (f *fewestStreams) recent(now time.Time, streaming int) int {
	if now.Sub(f.began) >= undercountPeriod {
		*f = fewestStreams{current: streaming, previous: f.current, began: now}
	}
	return min(f.current, f.previous)
}

// withoutUndercount returns the pod's report f, with its counts of requests marked as unknown if the engine evidently runs
// more requests than f says.
func (b *backend) withoutUndercount(now time.Time, f regions.Facts) regions.Facts {
	if f.Active < 0 || f.Batch > 0 || b.workers != nil {
		return f
	}
	producing := b.fewestStreams.recent(now, b.streaming)
	if f.Active < producing-max(1, producing/undercountTolerance) {
		f.Active = -1
		f.Waiting = -1
	}
	return f
}
