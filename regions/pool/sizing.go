package pool

import (
	"cmp"
	"math"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool/capacity"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

const (
	// gaugesFor is how long the pool relies on an engine's report of its queue length. Without a newer report, the pool
	// then infers the queue from late first tokens. 15 s spans three scrapes of an idle pod, which is scraped every 5 s.
	gaugesFor = 15 * time.Second

	// silentAfter is how long a pod must hold requests without any output before the estimate of its size treats it as
	// silent. It spans two scrapes of a busy pod, because the engine's token counter may be the only sign of output.
	silentAfter = 2 * time.Second

	// foundFor is how long the size at which one pod was found full also applies to the model's pods that have no limit of
	// their own.
	foundFor = 5 * time.Second
)

// sizing holds a backend's size, and the evidence from which package capacity estimates it.
type sizing struct {
	capacity.Size // whether stated or estimated, and ignoring slow start

	source        core.SlotsSource
	rampsByWeight bool      // slow start lowers only the backend's weight, not its limit
	gauged        time.Time // when the engine last reported its queue
	gauges        capacity.GaugeCheck
	estimator     capacity.Estimator
	arrivals      capacity.Arrivals
	provenFor     core.Fingerprint // the version of the model to which the estimator's proof applies
}

// update recomputes the size from given, whose lowest maximum comes from source. wouldGuess means that the pool would guess
// the size if there were no maximum.
func (s *sizing) update(now time.Time, given capacity.Given, source core.SlotsSource, wouldGuess bool) {
	s.Size = s.estimator.Size(now, given)
	replacesGuess := wouldGuess && source == core.SlotsConfigured && s.Basis == capacity.Stated
	s.rampsByWeight = s.Basis == capacity.Guessed || replacesGuess
	s.source = source
	if s.Basis == capacity.Found {
		s.source = core.SlotsLearned
	}
}

// isEstimated reports whether the size is neither configured nor reported.
func (s *sizing) isEstimated() bool { return s.source == core.SlotsLearned }

// hasGauges reports whether the pool relies on the engine's report of its queue.
func (s *sizing) hasGauges(now time.Time) bool { return now.Sub(s.gauged) < gaugesFor }

// restore sets the proof that an earlier process has saved for the model with the given fingerprint.
func (s *sizing) restore(now time.Time, proof capacity.Proof, of core.Fingerprint) {
	s.provenFor = of
	s.estimator.Restore(now, proof)
}

// modelSizing holds what the sizes of a model's pods suggest for its other pods. Behind a router, guess and found apply to
// one worker.
type modelSizing struct {
	// guess is the guessed maximum slots of a pod with no configured or reported value. With a guess per pod, a slow pod, on
	// which requests pile up, would seem the largest and get even more requests.
	guess    int
	found    int // the slots of the pod that was last found full; 0 if none recently
	foundAt  time.Time
	plateau  int // the running requests at which a pod last stayed despite a queue; 0 if none
	parallel int // the most requests that a pod has been seen to run at once
}

// raiseGuess raises the shared guess to that of one pod, and reports whether the pod's guess was higher.
func (s *modelSizing) raiseGuess(guess int) (raised bool) {
	raised = guess > s.guess
	s.guess = max(s.guess, guess)
	return raised
}

// recordFull records the slots of a pod that is found full.
func (s *modelSizing) recordFull(now time.Time, slots int) { s.found, s.foundAt = slots, now }

// expire drops the limit that the pods have adopted from a full pod, once foundFor has passed. The limit expires for all of
// them at once, because the first pod to lose it would otherwise get the whole queue.
func (s *modelSizing) expire(now time.Time) {
	if now.Sub(s.foundAt) >= foundFor {
		s.found = 0
	}
}

// open returns the number of usable slots, occupied or not. It is zero exactly
// when the backend is out of rotation.
func (b *backend) open() int {
	if !b.state().Takes() {
		return 0
	}
	return b.ejection.state.Open(b.size.Slots)
}

// admits returns the load at which the backend gets no more requests. open is its number of open slots. During slow start, a
// pod with a known limit is held to its open slots. A pod without such a limit is not, unless it is being tested after an
// ejection.
func (b *backend) admits(open int) int {
	hasLimit := !b.size.rampsByWeight && b.size.Admits < capacity.Unlimited
	isLimited := hasLimit || b.ejection.state.Trial()
	if isSlowed := open < b.size.Slots && isLimited; isSlowed || open == 0 {
		return open
	}
	return b.size.Admits
}

// proof returns how many requests the pod can be relied on to run at once, and whether it is known to be full at that number.
func (b *backend) proof(now time.Time, o *Options) capacity.Proof {
	given, _ := b.given(now, o)
	return b.size.estimator.Proof(given, b.size.Size)
}

// parallel returns how many requests the pod can be expected to run at once. If the pod's size is stated, its slots count
// in full. So do those of an engine with a token counter, because such an engine batches requests and runs fewer than its
// best only briefly. Any other engine may run one request at a time, so only the concurrency that was observed counts.
func (b *backend) parallel() int {
	switch shown := b.size.estimator.Shown(); {
	case !b.size.isEstimated(), b.facts.Generated > 0:
		return max(b.size.Slots, shown.Running)
	case shown.Full:
		return max(1, min(shown.Running, b.model.sizing.parallel))
	default:
		return max(1, b.model.sizing.parallel)
	}
}

// mayQueue reports whether b's pod, which holds inFlight requests, may be sent req although req will have to wait
// inside it. It may not if that would exceed the operator's maximum, a limit learned from the pod's refusals or a shared
// context, or during the pause after a refusal.
func (b *backend) mayQueue(now time.Time, req *core.Query, inFlight int, o *Options) bool {
	given, _ := b.given(now, o)
	limit := b.size.estimator.Refusals.Slots(cmp.Or(given.Configured, math.MaxInt))
	return inFlight < limit && !b.refusals.isPaused(now) && b.hasContextFor(now, req, o)
}

// mayBeFull reports whether the pod's requests may take all its real slots although b.size.Slots says otherwise. That is
// possible if b.size.Slots is only an estimate, no pod of the model has been seen to run more requests at once, and the engine
// has no token counter that would show it working.
func (b *backend) mayBeFull() bool {
	return b.size.isEstimated() && b.facts.Generated <= 0 && b.requests.inFlight >= b.model.sizing.parallel
}

// recordOvertaking updates the most requests that a pod of the model has been seen to run at once, after this pod has
// responded to a request. held is the number of other requests that the pod had when that request was sent, and ended is the
// value of b.requests.ended at that time. Engines start requests in order, so the request ran beside all of those others
// that have not ended since.
func (b *backend) recordOvertaking(held int, ended uint64) {
	b.model.sizing.parallel = max(b.model.sizing.parallel, 1+held-int(b.requests.ended-ended))
}

// updateSlots recomputes the pod's slots and its limit on load. Pods of unknown size share one guess of their slots, so if
// this pod has raised that guess, updateSlots does the same for all the model's pods.
func (b *backend) updateSlots(now time.Time, o *Options) {
	if m := b.model; m.sizing.raiseGuess(b.workers.each(b.size.estimator.Guess())) {
		for _, other := range m.backends {
			other.resize(now, o)
		}
	}
	b.resize(now, o)
}

func (b *backend) resize(now time.Time, o *Options) {
	given, source := b.given(now, o)
	b.size.update(now, given, source, o.Infer && b.facts.Batch == 0)
	if b.size.Basis == capacity.Found && b.state().Takes() {
		b.model.sizing.recordFull(now, b.workers.each(b.size.Slots))
	}
}

// refreshSlots updates the sizes of the model's pods as time passes.
func (m *model) refreshSlots(now time.Time, o *Options) {
	m.sizing.expire(now)
	for _, b := range m.backends {
		b.inferQueue(now, o)
		b.recoverFromRefusal(now)
		b.updateSlots(now, o)
	}
}

// given returns the estimator's inputs for this backend: the configured and reported maximums, the default, and the slots
// that are guessed for the model's pods. The second result is the source of the lowest maximum, or SlotsLearned if there is
// no maximum.
func (b *backend) given(now time.Time, o *Options) (capacity.Given, core.SlotsSource) {
	f := &b.facts
	w := b.workers
	m := b.model
	g := capacity.Given{Configured: max(0, b.discovery.slots), Default: w.scale(max(1, o.DefaultSlots)), OwnQueue: f.OwnQueue}
	// KV cache memory can fill a pod far below a stated maximum, so the gauges matter even if there is such a maximum.
	hasGauges := b.size.hasGauges(now)
	g.Gauged = hasGauges && f.Batch == 0
	g.Silent = b.stall.silent >= silentAfter
	slots := f.Slots
	source := f.Source
	if w != nil && w.Slots > 0 {
		slots = w.scale(w.Slots)
		source = w.Source
	}
	isStated := source == core.SlotsReported || w != nil
	isLower := isStated && slots > 0 && slots <= g.Configured
	switch {
	case g.Configured > 0 && !isLower:
		return g, core.SlotsConfigured
	case slots > 0 && source == core.SlotsReported:
		g.Reported = slots
		return g, source
	case slots > 0 && source != core.SlotsLearned:
		g.Configured = slots
		return g, source
	case slots > 0:
		g.Default = slots
	}
	if !o.Infer {
		g.Configured = g.Default
		return g, core.SlotsLearned
	}
	g.Guess = w.scale(m.sizing.guess)
	g.Small = b.pod.small
	g.Batch = f.Batch
	g.Gauged = hasGauges
	if m.sizing.found > 0 {
		g.Sibling = w.scale(m.sizing.found)
	}
	return g, core.SlotsLearned
}

// recordServed passes a completed request to the estimator. It returns the request's duration less the time that the
// request is estimated to have waited inside the pod; see [capacity.Estimator.Served].
func (b *backend) recordServed(now time.Time, sample capacity.Sample, o *Options) time.Duration {
	if !o.Infer || b.mayAwaitLoad(now.Add(-sample.Took)) {
		return sample.Took
	}
	given, _ := b.given(now, o)
	running := b.size.estimator.Served(now, given, sample)
	b.updateSlots(now, o)
	return running
}

// applyGauges passes f, a new reading of the pod's gauges, to the estimator. It withholds the counts of requests while late
// first tokens contradict them; see [capacity.GaugeCheck].
func (b *backend) applyGauges(now time.Time, f core.Facts, o *Options) {
	e := &b.size.estimator
	known := b.requests.inFlight + b.peers.inFlight(now) + b.sharedLoad(now)
	if f.Batch > 0 && f.Waiting >= 0 {
		e.Pending(f.Batch, known, f.Waiting)
		b.size.gauged = now
		return
	}
	load := b.streamLoad(now)
	b.checkGauges(now, &f, load, o)
	load.Running = f.Active
	load.Waiting = f.Waiting
	if b.pod.ranks.haveRoom() {
		load.Waiting = min(0, f.Waiting)
	}
	load.Plateau = b.model.sizing.plateau
	if b.size.gauges.AreOverruled(now) {
		load.Running = -1
		load.Waiting = -1
	}
	if e.Reported(now, b.size.Size, capacity.Report{Load: load, KV: f.KV, Known: known}) {
		b.size.gauged = now
		b.model.sizing.plateau = cmp.Or(e.Queue.Plateau(), b.model.sizing.plateau)
	}
}

// checkGauges compares f, a new reading of the pod's gauges, with streams, the load that the first tokens of typical senders
// show. If the gauges keep missing a queue, it limits the senders that fill the queue, or stops relying on the gauges.
func (b *backend) checkGauges(now time.Time, f *core.Facts, streams capacity.Load, o *Options) {
	s, m := &b.size, b.model
	gauges := capacity.Load{Running: f.Active, Waiting: f.Waiting}
	isGenerating := b.streams.producing > 0 && b.stall.silent < silentAfter && !b.mayAwaitLoad(now)
	isRouter := b.workers != nil // a queue at one worker does not mean that all workers are full
	if !o.Infer || !isGenerating || isRouter {
		gauges.Waiting = -1
	}
	all := b.streamLoadOf(now, func(*Lease) bool { return true })
	overdueOf := func(by sender.ID) int { return b.streamLoadOf(now, func(l *Lease) bool { return l.by == by }).Waiting }
	senders, limit := s.gauges.BackloggedSenders(now, gauges, all, m.traffic.recentSenders(now), m.speed.start.atypical, overdueOf)
	for _, by := range senders {
		b.recordRefusal(now, by, limit, o)
	}
	if s.gauges.Compare(now, gauges, streams) {
		s.gauged = time.Time{} // inferQueue takes over
		s.estimator.OverruleGauges(now, b.running(now))
	}
}

// hold records that a request must wait in the gateway for the pods in choice.full, which may raise their limits.
func (choice *podChoice) hold(now time.Time, m *model, req *core.Query, o *Options) {
	if !m.traffic.hold(now) {
		return
	}
	for _, b := range choice.full {
		b.hold(now, req.NoText, o)
	}
}

// hold tells the estimator that a request is waiting because the pod is at its limit. If that limit is only a guess, the
// estimator may raise it, or ask for the pod's gauges to be read.
func (b *backend) hold(now time.Time, noText bool, o *Options) {
	if b.expectedLoad(now) < b.size.Admits {
		return
	}
	signs := capacity.Signs{Completion: b.model.latency.serviceTime(), NoText: noText}
	if len(b.streams.starting) > 0 {
		signs.FirstToken = max(TickEvery, 2*b.model.latency.firstTokenDue(b.streams.prefill))
	}
	given, _ := b.given(now, o)
	opened, wantsGauges := b.size.estimator.Held(now, given, b.size.Size, signs)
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
	if b.size.hasGauges(now) {
		return
	}
	load := b.streamLoad(now)
	switch {
	case !o.Infer, b.streams.producing == 0, b.facts.Batch > 0, b.mayAwaitLoad(now):
		load = capacity.Load{Service: load.Service} // no evidence, so an old limit may lapse
	case load.Stalled: // the pod may be out of memory: leave a tenth free for running sequences to grow
		b.size.estimator.Filled(now, b.running(now))
		load.Running = max(capacity.MinInferred, load.Running-load.Running/10)
	case load.IsBacklog():
		b.size.estimator.Backlogged(now, b.running(now))
		return
	case load.Waiting > 0:
		return // the cause may be one slow request or a backlog of prompts, so change nothing
	default:
		// Count only the streams that have started, because the other requests may be queued.
		load.Running = min(load.Running, b.running(now))
	}
	b.size.estimator.Queue = b.size.estimator.Queue.Queue(load, now)
}

// mayBeQueued reports whether the request may have waited inside its pod. That is so if, at claim time, the pod reported a
// queue or already held as many requests as it is known to run at once.
func (l *Lease) mayBeQueued() bool {
	b := l.backend
	isUntuned := l.pool.options.Infer && b.discovery.slots <= 0
	known := min(b.size.Slots, max(1, b.size.estimator.Shown().Running))
	isBeyond := isUntuned && l.arrival.inFlight >= known
	return l.arrival.ahead > 0 || isBeyond
}

// EstimatedSlots returns the slots of the named model on the pod id if the pool has had to estimate them. It returns 0 if
// they are configured or reported, or if the pod is unknown.
func (p *Pool) EstimatedSlots(id core.PodID, name core.ModelName) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if b := p.pods.backend(id, name); b != nil && b.size.isEstimated() {
		return b.size.Slots
	}
	return 0
}

// TimeRequest measures one of several requests that run under the one lease l (see [Lease.AddSlot]), so that the request
// counts toward the estimate of the pod's capacity as if it had a lease of its own. Call it when the request is sent. Call
// the result, served, when the request is complete, before its slot is released.
func (l *Lease) TimeRequest(sent time.Time) (served func(now time.Time)) {
	p := l.pool
	b := l.backend
	p.mu.Lock()
	defer p.mu.Unlock()
	l.state.timed = true
	ticket := b.size.arrivals.Add(sent, max(0, b.requests.inFlight-1), b.load(sent)-b.requests.inFlight, b.requests.ended)
	return func(now time.Time) {
		p.mu.Lock()
		defer p.mu.Unlock()
		b.recordServed(now, ticket.Sample(b.requests.ended, now.Sub(sent)), &p.options)
	}
}

// checkProof discards what the pod has proven if current, the fingerprint of the model that the pod has now, differs from
// the version or configuration for which it was proven.
func (b *backend) checkProof(current core.Fingerprint) {
	var unknown core.Fingerprint
	if current == unknown {
		return
	}
	if b.size.provenFor != unknown && b.size.provenFor != current {
		b.forgetSize()
		b.model.podSize.forgetShown()
		b.model.sizing.guess = 0
	}
	b.size.provenFor = current
}

// forgetLimits discards the limits that were learned for the pod. The pod's proof is kept until the pod contradicts it.
func (b *backend) forgetLimits() {
	b.size.estimator.DropLimits()
	b.refusals.forget()
	b.stall.saveEstimate(&b.size.estimator)
}

// forgetSize discards all that was learned about the pod's size, including its proof.
func (b *backend) forgetSize() {
	b.size.estimator = capacity.Estimator{}
	b.forgetLimits()
}

// withoutUndercount returns the pod's report f, with its counts of requests marked as unknown if the engine evidently runs
// more requests than f says.
func (b *backend) withoutUndercount(now time.Time, f core.Facts) core.Facts {
	if f.Active >= 0 && f.Batch <= 0 && b.workers == nil && b.size.gauges.Undercounts(now, f.Active, b.streams.producing) {
		f.Active = -1
		f.Waiting = -1
	}
	return f
}
