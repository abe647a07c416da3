package pool

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/pool/capacity"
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

// isBacklog reports whether so many of the streams are overdue that a queue in the pod is a likelier cause than a separate
// reason for each stream.
func isBacklog(streams capacity.Load) bool {
	return streams.Waiting >= max(minOverdue, streams.Running/8)
}

// streamLoad estimates the pod's running and waiting requests from the progress of its streams.
// Streams whose first token is overdue are taken to be waiting inside the pod.
func (b *backend) streamLoad(now time.Time) capacity.Load {
	return b.streamLoadOf(now, (*Lease).typical)
}

// streamLoadOf estimates the pod's running and waiting requests from the progress of its streams. A stream counts as waiting
// inside the pod if its first token is overdue and counts returns true for its lease.
func (b *backend) streamLoadOf(now time.Time, counts func(*Lease) bool) capacity.Load {
	m := b.model
	load := capacity.Load{Running: b.inFlight + b.reportedByPeers(now) - len(b.starting), Service: m.residence.Value().Duration()}
	stalled := 0
	for _, l := range b.starting {
		// Engines start requests in order, so one that a later request has overtaken is not queued.
		mayBeQueued := l.order > b.lastStarted && counts(l)
		if due := m.firstTokenDue(l.uncached); due > 0 && now.Sub(l.claimedAt) > due && mayBeQueued {
			load.Waiting++
			if now.Sub(l.claimedAt) > m.firstTokenDue(l.mostWork) {
				stalled++
			}
		}
	}
	load.Stalled = stalled >= minOverdue
	return load
}

// firstTokenDue returns the longest normal time to first token for a prompt of which uncached bytes must be read. It
// returns 0 if the model's usual time is not known yet.
func (m *model) firstTokenDue(uncached int) time.Duration {
	usual := m.promptTTFT.Value().Duration()
	if usual == 0 {
		return 0
	}
	if mean := m.promptBytes.Value(); mean > 0 && int64(uncached) > mean {
		usual = time.Duration(float64(usual) * float64(uncached) / float64(mean))
	}
	return overdueFactor*usual + overdueSlack
}

// ownShare returns the part of ttft, the stream's time to first token, that the pod spent on the stream's own uncached
// prompt. The pod spent the rest on the prompts of earlier streams.
func (l *Lease) ownShare(ttft regions.Micros) regions.Micros {
	if l.uncached == 0 {
		return ttft
	}
	return max(1, regions.Micros(float64(ttft)*float64(l.uncached)/float64(l.work)))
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

// awaitFirstToken records that the lease's stream is starting, and adds its uncached prompt bytes to what the pod has yet
// to read.
func (l *Lease) awaitFirstToken(now time.Time, uncached int) {
	b := l.backend
	l.uncached = uncached
	l.work = b.backlog(now) + uncached
	b.prefill += uncached
	l.mostWork = b.prefill + b.backlogOfPeers(now)
	b.starting = append(b.starting, l)
}

// endPrefill records that the lease's stream is no longer starting, and removes its prompt from what the pod has yet to
// read. It reports whether the stream was starting until now.
func (l *Lease) endPrefill() bool {
	b := l.backend
	i := slices.Index(b.starting, l)
	if i < 0 {
		return false
	}
	b.starting = slices.Delete(b.starting, i, i+1)
	b.prefill -= l.uncached
	if l.rank != nil {
		l.rank.prefill -= l.uncached
	}
	return true
}

// recordFirstToken adds a stream's time to first token to the model's mean. It also tells the estimator that the pod can
// run as many streams at once as it runs now.
func (l *Lease) recordFirstToken(now time.Time, ttft time.Duration) {
	b := l.backend
	m := l.backend.model
	o := &l.pool.options
	if !l.endPrefill() {
		return
	}
	l.pool.notifyLoaded()
	l.streaming = true
	b.streaming++
	if l.order >= b.lastStarted {
		b.endedUnstarted = 0
		b.lastStarted = l.order
		b.stall.readUpTo = l.claimedAt
	}
	own := l.ownShare(regions.MicrosOf(ttft))
	if due := m.firstTokenDue(l.uncached); due > 0 && ttft > due {
		// The token was overdue, so cap the sample at twice the mean. Time spent queueing then
		// barely raises the mean, while a lasting slowdown still raises it gradually.
		own = min(own, 2*m.promptTTFT.Value())
	} else {
		l.recordTimelyStart(now)
	}
	if o.Infer {
		b.estimator.Started(min(l.inFlight+1, b.running(now)))
		b.updateSlots(now, o)
	}
	if l.typical() {
		m.promptTTFT.Add(now, own, o.HalfLife)
		m.promptBytes.Add(now, int64(l.uncached), o.HalfLife)
	}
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
