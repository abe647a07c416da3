package pool

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/evict"
	"github.com/rhumb-lb/rhumb/regions/pool/capacity"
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
	canary        podCanary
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

// hasNewOutput reports whether the pod has sent output that no tick has processed yet.
func (st *stall) hasNewOutput() bool { return st.fresh || st.progress.isMarked() }

// missedCanary reports whether a canary has timed out since the pod's last output.
func (st *stall) missedCanary() bool { return st.canary.timedOut.After(st.lastOutput) }

// recordRead records that the pod has read all the prompts that were sent up to the time sent.
func (st *stall) recordRead(sent time.Time) { st.readUpTo = sent }

// saveEstimate saves the parts of e that a stall would distort, for endSilence to restore.
func (st *stall) saveEstimate(e *capacity.Estimator) { st.limit, st.proof = e.Queue, e.Shown() }

// endSilence clears the suspicion of a stall. If the pod was stalled, it restores e, the estimate of the pod's size, because
// the queue that a stall causes says nothing about that size.
func (st *stall) endSilence(e *capacity.Estimator) {
	if st.stalled {
		e.Queue = st.limit
		e.Restore(st.stalledAt, st.proof)
	}
	st.silent = 0
	st.stalled = false
}

// modelStalls tracks the stalls among a model's pods.
type modelStalls struct {
	takingPods  int  // pods in rotation, as of the last tick
	stalledPods int  // those of them that are stalled
	silent      bool // the model as a whole seemed stalled at the last tick
	// newStalls counts the pods that were found stalled since lastStart, which is when any pod last began a response.
	newStalls   int
	lastStart   time.Time
	stallSeen   time.Time // when this agent last found a pod stalled
	silenceSeen time.Time // when any agent of the region last found the model silent
}

func (s *modelStalls) recordStart(now time.Time) { s.newStalls, s.lastStart = 0, now }

func (s *modelStalls) recordSilence(now time.Time) { s.silenceSeen = now }

func (s *modelStalls) recordStall(now time.Time) {
	s.stalledPods++
	s.newStalls++
	s.stallSeen = now
}

// updateSilent decides whether the model as a whole seems stalled, and reports whether that has changed. It does if all its
// pods in rotation are stalled, or if two pods have stalled with no pod beginning a response since. The second rule spares a
// region with little traffic from losing one request to each pod before the stall is noticed.
func (s *modelStalls) updateSilent() (changed bool) {
	was := s.silent
	s.silent = s.stalledPods > 0 && s.stalledPods >= s.takingPods || min(s.stalledPods, s.newStalls) >= 2
	return s.silent != was
}

// countStalls updates the silence of each of m's pods, and counts those in rotation that are stalled. It reports whether
// any of those is failing. passed is the time since the previous tick.
func (m *model) countStalls(now time.Time, passed time.Duration, ev *events) (failing bool) {
	s := &m.health.stalls
	s.stalledPods = 0
	s.takingPods = 0
	for _, b := range m.backends {
		wasFailing := b.stall.failing
		b.watchProgress(now, passed)
		if b.stall.failing != wasFailing {
			ev.statusChanged()
		}
		if b.state().Takes() {
			s.takingPods++
			failing = failing || b.stall.failing
			if b.stall.stalled {
				s.stalledPods++
			}
		}
	}
	return failing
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

// Mark records that the pod has sent output. It takes no lock, so it may be called for every token. It does nothing if p is
// nil.
func (p *Progress) Mark() {
	if p != nil && !p.marked.Load() {
		p.marked.Store(true)
	}
}

func (p *Progress) isMarked() bool { return p.marked.Load() }

// recordStart records that the pod began a response, which shows that neither the pod nor the whole model has stalled.
func (b *backend) recordStart(now time.Time) {
	b.stall.progress.Mark()
	b.model.health.stalls.recordStart(now)
}

// expectPrompt records that the pod was given this many bytes of prompts to read, so that it may be silent for as long as
// reading them usually takes. It does nothing once the pod has been silent for suspectSilence, so that new requests cannot go
// on excusing a stall.
func (st *stall) expectPrompt(now time.Time, bytes int, usual *latency) {
	if st.silent >= suspectSilence {
		return
	}
	st.largestPrompt = max(st.largestPrompt, bytes)
	needs := usual.firstTokenDue(bytes)
	if needs == 0 {
		needs = time.Duration(bytes) * (time.Second / assumedPrefill)
	}
	if until := now.Add(needs); until.After(st.readingUntil) {
		st.readingUntil = until
	}
}

// sampleOutput notes whether the pod has sent output since the last call, and whether recent output shows the pod to be
// working although its health checks fail.
func (b *backend) sampleOutput(now time.Time) {
	st := &b.stall
	if st.progress.isMarked() && st.progress.marked.Swap(false) {
		st.delivered = now
		st.fresh = true
	}
	b.checks.noteOutput(now, st.delivered)
}

// watchProgress updates how long the pod has been silent, and what that implies about a stall. passed is the time since the
// previous update.
func (b *backend) watchProgress(now time.Time, passed time.Duration) {
	b.sampleOutput(now)
	st := &b.stall
	if st.fresh && b.requests.inFlight == b.streams.producing {
		st.largestPrompt = 0
	}
	switch {
	case st.fresh, !b.responsive():
		st.endSilence(&b.size.estimator)
		st.lastOutput = now
		st.fresh = false
	case b.requests.inFlight > 0:
		st.silent += passed
	}
	if st.silent <= passed { // save the size as the silence begins, because a stall lowers the estimate
		st.slots = b.size.Slots
		if !st.stalled {
			st.saveEstimate(&b.size.estimator)
		}
		st.halted = b.streams.producing > 0
	}
	st.hung = st.hung && st.stalled
	st.frozen = st.stalled && b.counterStandsStill(now)
	st.failing = st.stalled && (st.failing || st.frozen || now.Sub(st.stalledAt) >= hopelessAfter)
	if st.silent < suspectSilence {
		st.wasFull = b.requests.inFlight >= st.slots || b.requests.inFlight > 0 && b.mayBeFull()
	}
}

// counterStandsStill reports whether the engine's counter of generated tokens has not moved for a long time, although the
// engine has no prompt to read: all the requests that it is known to hold are streams that have had output. That proves a
// stall.
func (b *backend) counterStandsStill(now time.Time) bool {
	producing := b.streams.producing
	return b.facts.countsTokens(now) && b.stall.silent >= evict.LongSilence && producing > 0 && producing >= max(b.load(now), b.facts.Open)
}

// seemsHung reports whether the pod, on which the canary c has just timed out, has been stalled for a long time and has no
// work that could explain the stall. Such a pod is reported as failing, but keeps its requests.
func (b *backend) seemsHung(now time.Time, c Canary) bool {
	stalledFor := now.Sub(b.stall.stalledAt)
	switch {
	case !b.stall.stalled, stalledFor < hungAfter:
		return false
	case b.facts.countsTokens(now):
		return c.held == 0 || stalledFor >= b.model.latency.longestReading(b.stall.largestPrompt)
	default:
		return c.held == 0 && b.load(now) == 0
	}
}

// checkHung marks b as hung if it seems so, now that the canary c has timed out.
func (b *backend) checkHung(now time.Time, c Canary, ev *events) {
	if !b.stall.hung && b.seemsHung(now, c) {
		b.stall.hung = true
		ev.statusChanged()
	}
}

// isSilent reports whether the pod is stalled, or has held requests for at least suspectSilence without any output.
func (st *stall) isSilent() bool { return st.stalled || st.silent >= suspectSilence }

// SilentPods returns the model's pods that have held requests for seconds without any output. A second attempt at a waiting
// request should avoid those pods.
func (p *Pool) SilentPods(name core.ModelName) []core.PodID {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models.byName[name]
	if m == nil {
		return nil
	}
	var silent []core.PodID
	for _, b := range m.backends {
		// A response that has just freed a slot counts as output, even if no tick has processed it yet.
		if st := &b.stall; st.isSilent() && !st.hasNewOutput() {
			silent = append(silent, b.pod.id)
		}
	}
	return silent
}

// mayBeBusy reports whether the pod is avoided only because it sends no output or does not answer its health checks, so
// that it may just be busy.
func (b *backend) mayBeBusy() bool {
	isSilent := b.stall.stalled && !b.stall.failing || b.checks.timeOut()
	return isSilent && b.discovery.isStaying() && b.ejection.state.Pod().Takes()
}

// Condition describes the health of the lease's pod, from which package evict decides whether the running request stays on
// the pod.
func (l *Lease) Condition(now time.Time) evict.Destination {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	b := l.backend
	at := evict.Destination{Reading: b.stall.mayBeReading(now, l.arrival.at)}
	at.MissedCheck = !b.checks.pass() && now.Sub(b.stall.delivered) >= time.Second
	at.Quiet = min(now.Sub(l.arrival.at), now.Sub(b.stall.delivered)) >= suspectSilence
	at.Silence = b.stall.silent
	at.Hung = b.stall.hung
	switch isSilent := b.stall.isSilent(); {
	case b.stall.frozen:
		at.Health = evict.Frozen
	case b.checks.latest.Fail() && !b.checks.delivering:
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

// mayBeReading reports whether the pod may be silent because it is reading a prompt that it was sent at the time sent.
// Engines start requests in order, so that must be after all the requests that have had output, and not long after the
// silence began.
func (st *stall) mayBeReading(now, sent time.Time) bool {
	mayBeCause := !sent.Before(st.readUpTo) && sent.Before(st.lastOutput.Add(suspectSilence/3))
	return mayBeCause && (st.silent < evict.LongSilence || now.Before(st.readingUntil))
}

// pausedWith reports whether other, a different pod, stopped answering its health checks at about the same time as b, and
// has no prompt to read that would explain it. The two pauses then probably have a common cause.
func (b *backend) pausedWith(other *backend) bool {
	together := other.checks.timeOut() && other.checks.latest.Since.Sub(b.checks.latest.Since).Abs() < suspectSilence
	return other != b && together && other.requests.inFlight == other.streams.producing
}

func (m *model) hasTwoInRotation() bool {
	inRotation := func(b *backend) bool { return b.open() > 0 }
	first := slices.IndexFunc(m.backends, inRotation)
	return slices.ContainsFunc(m.backends[first+1:], inRotation)
}

// isOverdue reports whether the pod has been silent for longer than even a response that is not streamed should take.
func (b *backend) isOverdue() bool {
	usual := b.model.latency.serviceTime()
	if usual == 0 || b.requests.inFlight < fewRequests && !b.awaitsTokens() {
		return b.stall.silent >= max(longSilence, longFactor*usual)
	}
	// The more requests are running, the sooner one of them should end.
	return b.stall.silent >= max(suspectSilence+CanaryTimeout, usual+(overdueFactor-1)*usual/time.Duration(max(1, b.requests.inFlight)))
}

// awaitsTokens reports whether the pod should be sending tokens: some stream has had output, or all its requests are
// streams that await their first token. A healthy pod does not leave streams silent for long.
func (b *backend) awaitsTokens() bool {
	return b.streams.producing > 0 || len(b.streams.starting) == b.requests.inFlight
}

// explainsSilence reports whether the pod's work could keep a healthy pod from answering a canary: long
// prompts, or all slots taken by responses that are not streamed.
func (b *backend) explainsSilence(now time.Time) bool {
	fullOfUnstreamed := b.stall.wasFull && !b.stall.halted && !b.awaitsTokens() && !b.isOverdue()
	return fullOfUnstreamed || now.Before(b.stall.readingUntil)
}

// markStalled records that the pod has probably stalled.
func (b *backend) markStalled(now time.Time, ev *events) {
	if b.stall.stalled {
		return
	}
	b.stall.stalled = true
	b.stall.stalledAt = now
	b.model.health.stalls.recordStall(now)
	ev.statusChanged()
}

// RespondedRecently reports whether any pod has begun a response for the named model in the last few seconds. If none has, a
// request that stalled on one pod is likely to stall on the next.
func (p *Pool) RespondedRecently(now time.Time, name core.ModelName) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models.byName[name]
	return m != nil && now.Sub(m.health.stalls.lastStart) < suspectSilence
}
