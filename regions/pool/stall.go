package pool

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/routing/evict"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/pool/capacity"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

const (
	// suspectSilence is how long a pod may hold requests without any output before it is sent a canary.
	suspectSilence = 3 * time.Second

	// assumedPrefill is the speed, in prompt bytes per second, at which a pod is assumed to read until streams have shown
	// its real speed. It is about 2,000 tokens a second, which the slowest GPUs in use achieve.
	assumedPrefill = 8000

	// If a pod holds fewer than fewRequests requests, and they are not streamed, its silence is weak evidence of a stall,
	// because any one response may take many times longer than usual. Such a pod is overdue only after longSilence, or
	// after longFactor times the usual service time if that is longer.
	fewRequests = 3
	longSilence = time.Minute
	longFactor  = 10

	// hopelessAfter is how long a pod must be stalled to count as failing even without proof of the stall. It equals the
	// default timeout for a response.
	hopelessAfter = 10 * time.Minute
	// hungAfter is the least time for which a pod must be stalled before it is reported as hung.
	hungAfter = 20 * time.Second
	// counterLasts is how long a reading of the engine's counter of generated tokens stays current. It spans two scrapes of
	// the engines that must be scraped most rarely.
	counterLasts = 2 * suspectSilence
)

// stall tracks whether a pod makes progress with the requests that it has accepted.
type stall struct {
	progress   Progress
	delivered  time.Time     // when the pool last noticed output from the pod
	fresh      bool          // there is output that watchProgress has not processed yet
	silent     time.Duration // how long the pod has held requests without any output
	lastOutput time.Time
	halted     bool // streams were producing tokens when the silence began
	// stalled means that no usual work explains the silence. A stall is only a suspicion, which steers new requests.
	stalled   bool
	stalledAt time.Time
	// frozen means that the engine's token counter proves the stall. failing means that the stall has been proven, or has
	// lasted for hopelessAfter.
	frozen, failing bool
	// hung means that nothing known explains the stall. The pod is reported as failing, but keeps its requests.
	hung bool
	// largestPrompt is the most prompt bytes that the pod was given to read at once, since it last had no prompt to read.
	largestPrompt int
	checking      bool      // a canary for this pod is running
	nextCanary    time.Time // the earliest time for the next canary
	timedOut      time.Time // when a canary last got no response
	// readingUntil is when the pod should have read the prompts that it got before it fell under suspicion.
	readingUntil time.Time
	// readUpTo is the time at which the newest stream that has had output was sent. The pod has read all earlier prompts.
	readUpTo time.Time
	// wasFull means that the requests which the pod got before it fell under suspicion took all its slots, so that a canary
	// must wait for one of them to end.
	wasFull bool
	slots   int            // the backend's slots when the silence began
	limit   capacity.Limit // the limit from the pod's queue when the silence began; restored after a stall
	proof   capacity.Proof
}

// Progress is a flag that says whether a pod has sent output since the pool last checked.
type Progress struct{ marked atomic.Bool }

// Progress returns the flag to mark whenever the pod sends output for the request, so that the pod does not count as silent.
// A nil lease has a nil flag.
func (l *Lease) Progress() *Progress {
	if l == nil {
		return nil
	}
	return &l.backend.stall.progress
}

// Mark records that the pod has sent output. It takes no lock, so it may be called for every token. It does nothing if p is nil.
func (p *Progress) Mark() {
	if p != nil && !p.marked.Load() {
		p.marked.Store(true)
	}
}

// recordStart records that the pod began a response, which shows that neither the pod nor the whole model has stalled.
func (b *backend) recordStart(now time.Time) {
	b.stall.progress.Mark()
	b.model.health.newStalls = 0
	b.model.health.lastStart = now
}

// expectPrompt records that the pod was given this many bytes of prompts to read, so that it may be silent for as long as
// reading them takes. It does nothing once the pod has been silent for suspectSilence, so that new requests cannot go on
// excusing a stall.
func (b *backend) expectPrompt(now time.Time, bytes int) {
	if b.stall.silent >= suspectSilence {
		return
	}
	b.stall.largestPrompt = max(b.stall.largestPrompt, bytes)
	needs := b.model.firstTokenDue(bytes)
	if needs == 0 {
		needs = time.Duration(bytes) * (time.Second / assumedPrefill)
	}
	if until := now.Add(needs); until.After(b.stall.readingUntil) {
		b.stall.readingUntil = until
	}
}

// sampleOutput notes whether the pod has sent output since the last call, and whether recent output shows the pod to be
// working although its health checks fail.
func (b *backend) sampleOutput(now time.Time) {
	st := &b.stall
	if st.progress.marked.Load() && st.progress.marked.Swap(false) {
		st.delivered = now
		st.fresh = true
	}
	b.delivering = !b.probed.Pass() && b.probed.Delivering(st.delivered, now)
}

// watchProgress updates how long the pod has been silent, and what that implies about a stall. passed is the time since the
// previous update.
func (b *backend) watchProgress(now time.Time, passed time.Duration) {
	b.sampleOutput(now)
	st := &b.stall
	if st.fresh && b.inFlight == b.streaming {
		st.largestPrompt = 0
	}
	switch {
	case st.fresh, !b.responsive():
		b.endSilence()
		st.lastOutput = now
		st.fresh = false
	case b.inFlight > 0:
		st.silent += passed
	}
	if st.silent <= passed { // save the size as the silence begins, because a stall lowers the estimate
		st.slots = b.slots
		if !st.stalled {
			st.limit = b.estimator.Queue
			st.proof = b.estimator.Shown()
		}
		st.halted = b.streaming > 0
	}
	st.hung = st.hung && st.stalled
	st.frozen = st.stalled && b.counterStandsStill(now)
	st.failing = st.stalled && (st.failing || st.frozen || now.Sub(st.stalledAt) >= hopelessAfter)
	if st.silent < suspectSilence {
		st.wasFull = b.inFlight >= st.slots || b.inFlight > 0 && b.mayBeFull()
	}
}

// endSilence clears the suspicion of a stall. If the pod was stalled, it restores the earlier estimate of the pod's size,
// because the queue that a stall causes says nothing about that size.
func (b *backend) endSilence() {
	if b.stall.stalled {
		b.estimator.Queue = b.stall.limit
		b.estimator.Restore(b.stall.stalledAt, b.stall.proof)
	}
	b.stall.silent = 0
	b.stall.stalled = false
}

// counterStandsStill reports whether the engine's counter of generated tokens has not moved for a long time, although the
// engine has no prompt to read: all the requests that it is known to hold are streams that have had output. That proves a
// stall.
func (b *backend) counterStandsStill(now time.Time) bool {
	return b.countsTokens(now) && b.stall.silent >= evict.LongSilence && b.streaming > 0 && b.streaming >= max(b.load(now), b.facts.Open)
}

// seemsHung reports whether the pod, on which the canary c has just timed out, has been stalled for a long time and has no
// work that could explain the stall. Such a pod is reported as failing, but keeps its requests.
func (b *backend) seemsHung(now time.Time, c Canary) bool {
	stalledFor := now.Sub(b.stall.stalledAt)
	switch {
	case !b.stall.stalled, stalledFor < hungAfter:
		return false
	case b.countsTokens(now):
		return c.held == 0 || stalledFor >= b.model.longestReading(b.stall.largestPrompt)
	default:
		return c.held == 0 && b.load(now) == 0
	}
}

// isSilent reports whether the pod is stalled, or has held requests for at least suspectSilence without any output.
func (st *stall) isSilent() bool { return st.stalled || st.silent >= suspectSilence }

// SilentPods returns the model's pods that have held requests for seconds without any output. A second attempt at a waiting
// request should avoid those pods.
func (p *Pool) SilentPods(name regions.ModelName) []regions.PodID {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models[name]
	if m == nil {
		return nil
	}
	var silent []regions.PodID
	for _, b := range m.backends {
		// A response that has just freed a slot counts as output, even if no tick has processed it yet.
		if st := &b.stall; st.isSilent() && !st.fresh && !st.progress.marked.Load() {
			silent = append(silent, b.pod.id)
		}
	}
	return silent
}

// mayBeBusy reports whether the pod is avoided only because it sends no output or does not answer its health checks, so
// that it may just be busy.
func (b *backend) mayBeBusy() bool {
	isSilent := b.stall.stalled && !b.stall.failing || b.probed.Finding == verdict.Unanswered
	return isSilent && b.listed && !b.terminating && b.outlier.Pod().Takes()
}

// Condition describes the health of the lease's pod, from which package evict decides whether the running request stays on
// the pod.
func (l *Lease) Condition(now time.Time) evict.Destination {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	b := l.backend
	passes := b.probed.Pass() && !b.suspect
	at := evict.Destination{Reading: l.mayBeRead(now), MissedCheck: !passes && now.Sub(b.stall.delivered) >= time.Second}
	at.Quiet = min(now.Sub(l.claimedAt), now.Sub(b.stall.delivered)) >= suspectSilence
	at.Silence = b.stall.silent
	at.Hung = b.stall.hung
	switch isSilent := b.stall.isSilent(); {
	case b.stall.frozen:
		at.Health = evict.Frozen
	case b.probed.Fail() && !b.delivering:
		at.Health = evict.Unanswering
		at.Widespread = slices.ContainsFunc(b.model.backends, b.pausedWith)
		at.Redundant = b.model.hasTwoInRotation()
	case isSilent && b.stall.halted:
		at.Health = evict.Halted
	case isSilent:
		at.Health = evict.Silent
	}
	return at
}

// mayBeRead reports whether the pod may be silent because it is reading this lease's prompt. Engines start requests in
// order, so the request must have been sent after all those that have had output, and not long after the silence began.
func (l *Lease) mayBeRead(now time.Time) bool {
	st := &l.backend.stall
	mayBeCause := !l.claimedAt.Before(st.readUpTo) && l.claimedAt.Before(st.lastOutput.Add(suspectSilence/3))
	return mayBeCause && (st.silent < evict.LongSilence || now.Before(st.readingUntil))
}

// pausedWith reports whether other, a different pod, stopped answering its health checks at about the same time as b, and
// has no prompt to read that would explain it. The two pauses then probably have a common cause.
func (b *backend) pausedWith(other *backend) bool {
	together := other.probed.Finding == verdict.Unanswered && other.probed.Since.Sub(b.probed.Since).Abs() < suspectSilence
	return other != b && together && other.inFlight == other.streaming
}

func (m *model) hasTwoInRotation() bool {
	inRotation := func(b *backend) bool { return b.open() > 0 }
	first := slices.IndexFunc(m.backends, inRotation)
	return slices.ContainsFunc(m.backends[first+1:], inRotation)
}

// overdue reports whether the pod has been silent for longer than even a response that is not streamed should take.
func (b *backend) overdue() bool {
	usual := b.model.residence.Value().Duration()
	if usual == 0 || b.inFlight < fewRequests && !b.awaitsTokens() {
		return b.stall.silent >= max(longSilence, longFactor*usual)
	}
	// The more requests are running, the sooner one of them should end.
	return b.stall.silent >= max(suspectSilence+CanaryTimeout, usual+(overdueFactor-1)*usual/time.Duration(max(1, b.inFlight)))
}

// awaitsTokens reports whether the pod should be sending tokens: some stream has had output, or all its requests are
// streams that await their first token. A healthy pod does not leave streams silent for long.
func (b *backend) awaitsTokens() bool { return b.streaming > 0 || len(b.starting) == b.inFlight }

// explainsSilence reports whether the pod's work could keep a healthy pod from answering a canary: long
// prompts, or all slots taken by responses that are not streamed.
func (b *backend) explainsSilence(now time.Time) bool {
	fullOfUnstreamed := b.stall.wasFull && !b.stall.halted && !b.awaitsTokens() && !b.overdue()
	return fullOfUnstreamed || now.Before(b.stall.readingUntil)
}

// markStalled records that the pod has probably stalled.
func (p *Pool) markStalled(now time.Time, b *backend) {
	if b.stall.stalled {
		return
	}
	b.stall.stalled = true
	b.stall.stalledAt = now
	b.model.health.stalledPods++
	b.model.health.newStalls++
	b.model.health.stallSeen = now
	p.notify()
}

// Stall describes a pod that passes its health checks, but seems to have stopped generating for a model. The pod may just
// be busy.
type Stall struct {
	regions.Seat
	// Others reports whether the model has a pod in rotation that is not stalled.
	Others bool
	// Silent is how long the pod has held requests without any output.
	Silent time.Duration
}

// Stalls returns the stalled pods that hold requests, sorted by model and pod.
func (p *Pool) Stalls() []Stall {
	p.mu.Lock()
	defer p.mu.Unlock()
	var out []Stall
	for _, m := range p.sortedModelsLocked() {
		for _, b := range m.backends {
			if b.stall.stalled && b.inFlight > 0 {
				others := slices.ContainsFunc(m.backends, func(o *backend) bool { return o.open() > 0 && !o.stall.stalled })
				out = append(out, Stall{regions.Seat{Pod: b.pod.id, Model: m.name}, others, b.stall.silent})
			}
		}
	}
	return out
}

// Working reports whether any pod has begun a response for the named model in the last few seconds. If none has, a request
// that stalled on one pod is likely to stall on the next.
func (p *Pool) Working(now time.Time, name regions.ModelName) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models[name]
	return m != nil && now.Sub(m.health.lastStart) < suspectSilence
}
