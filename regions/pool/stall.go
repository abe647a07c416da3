package pool

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

const (
	// suspectSilence is how long a pod may hold requests without any output before it is sent a canary.
	suspectSilence = 3 * time.Second

	// assumedPrefill is the prompt bytes per second that a pod is assumed to read until streams have shown its
	// speed. It is about 2,000 tokens, which the slowest GPUs in use achieve.
	assumedPrefill = 8000

	// fewRequests is the number of responses that are not streamed below which their silence is weak evidence,
	// because any one may be many times longer than usual. They are overdue only after longSilence, or longFactor
	// times the usual service time.
	fewRequests = 3
	longSilence = time.Minute
	longFactor  = 10
)

// stall tracks whether a pod makes progress with the requests that it has accepted.
type stall struct {
	progress   Progress
	delivered  time.Time     // when progress was last found marked
	fresh      bool          // watchProgress has not seen that output yet
	silent     time.Duration // time with requests but without output
	lastOutput time.Time
	stalled    bool
	checking   bool      // a canary is running
	nextCanary time.Time // when the next may start
	// readingUntil is when the pod should have read the prompts that it got before it fell under suspicion.
	readingUntil time.Time
	// wasFull means that those requests took all slots, so that a canary must wait for one of them to end.
	wasFull bool
	slots   int // when the silence began
}

// Progress is a pod's flag for output since the pool last looked.
type Progress struct{ marked atomic.Bool }

// Progress returns the flag to mark whenever the pod sends output for the request. A nil lease has a nil flag.
func (l *Lease) Progress() *Progress {
	if l == nil {
		return nil
	}
	return &l.backend.stall.progress
}

// Mark records output. It takes no lock, so it may be called for every token. It does nothing if p is nil.
func (p *Progress) Mark() {
	if p != nil && !p.marked.Load() {
		p.marked.Store(true)
	}
}

// recordStart records that the pod began a response.
func (s *backend) recordStart(now time.Time) {
	s.stall.progress.Mark()
	s.model.health.newStalls = 0
	s.model.health.lastStart = now
}

// expectPrompt extends the silence that is normal for the pod by the time that it needs for more prompt bytes.
func (s *backend) expectPrompt(now time.Time, bytes int) {
	if s.stall.silent >= suspectSilence {
		return
	}
	needs := s.model.firstTokenDue(bytes)
	if needs == 0 {
		needs = time.Duration(bytes) * (time.Second / assumedPrefill)
	}
	if until := now.Add(needs); until.After(s.stall.readingUntil) {
		s.stall.readingUntil = until
	}
}

// sampleOutput notes whether the pod has sent output since the last call.
func (s *backend) sampleOutput(now time.Time) {
	st := &s.stall
	if st.progress.marked.Load() && st.progress.marked.Swap(false) {
		st.delivered, st.fresh = now, true
	}
	s.delivering = !s.probed.Pass() && s.probed.Delivering(st.delivered, now)
}

// watchProgress updates the pod's silence after some time has passed.
func (s *backend) watchProgress(now time.Time, passed time.Duration) {
	s.sampleOutput(now)
	st := &s.stall
	switch {
	case st.fresh, !s.responsive():
		st.silent, st.stalled, st.lastOutput, st.fresh = 0, false, now, false
	case s.inFlight > 0:
		st.silent += passed
	}
	if st.silent <= passed { // a stall itself lowers the estimate of the slots
		st.slots = s.slots
	}
	if st.silent < suspectSilence {
		st.wasFull = s.inFlight >= st.slots || s.inFlight > 0 && s.mayBeFull()
	}
}

// mayBeFull reports whether the pod's requests may take all its real slots. Its own are only an estimate, no pod has been
// seen to run more, and no token counter would show that it works.
func (s *backend) mayBeFull() bool {
	return s.source == regions.SlotsLearned && s.facts.Generated <= 0 && s.inFlight >= s.model.parallel
}

// recordOvertaking records that the pod has responded to a request that was sent when it held some others, and had ended
// a given number. Engines start requests in order, so it ran beside those that are left.
func (s *backend) recordOvertaking(held int, ended uint64) {
	s.model.parallel = max(s.model.parallel, 1+held-int(s.ended-ended))
}

// overdue reports whether the pod's silence has outlasted even a response that is not streamed.
func (s *backend) overdue() bool {
	usual := s.model.residence.Value().Duration()
	if usual == 0 || s.inFlight < fewRequests && !s.awaitsTokens() {
		return s.stall.silent >= max(longSilence, longFactor*usual)
	}
	// The more requests are running, the sooner one of them should end.
	return s.stall.silent >= max(suspectSilence+CanaryTimeout, usual+(overdueFactor-1)*usual/time.Duration(max(1, s.inFlight)))
}

// awaitsTokens reports whether the pod's silence concerns streams, which a healthy pod does not leave silent.
func (s *backend) awaitsTokens() bool { return s.streaming > 0 || len(s.starting) == s.inFlight }

// explainsSilence reports whether the pod's work could keep a healthy pod from answering a canary: long
// prompts, or all slots taken by responses that are not streamed.
func (s *backend) explainsSilence(now time.Time) bool {
	return now.Before(s.stall.readingUntil) || s.stall.wasFull && !s.awaitsTokens() && !s.overdue()
}

// markStalled records that the pod has stalled. The first of several also puts the others under suspicion.
func (p *Pool) markStalled(s *backend) {
	if s.stall.stalled {
		return
	}
	s.stall.stalled = true
	s.model.health.stalledPods++
	s.model.health.newStalls++
	s.model.health.suspected = true
	p.notify()
}

// Stall is a pod that passes its health checks, but has stopped generating for a model.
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
		for _, s := range m.backends {
			if s.stall.stalled && s.inFlight > 0 {
				others := slices.ContainsFunc(m.backends, func(o *backend) bool { return o.open() > 0 && !o.stall.stalled })
				out = append(out, Stall{regions.Seat{Pod: s.pod.id, Model: m.name}, others, s.stall.silent})
			}
		}
	}
	return out
}

// Working reports whether a pod has begun a response for the model just now. If none has, a request that
// stalled on one pod is likely to stall on the next.
func (p *Pool) Working(now time.Time, name regions.ModelName) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models[name]
	return m != nil && now.Sub(m.health.lastStart) < suspectSilence
}
