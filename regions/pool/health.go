package pool

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/routing/evict"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

// Evidence is what the result of a request says about the health of a model in this region.
type Evidence uint8

// The kinds of evidence.
const (
	Served      Evidence = iota + 1 // a pod began a valid response
	Erred                           // the client got an error, which its request may have caused
	FailedHere                      // pods failed a request that another region then served
	FailedOnPod                     // a pod failed a request that another local pod then served
	Interrupted                     // a pod broke off a response, and no other could finish it
	Unfinished                      // the engine ended a response early but cleanly, which some prompts cause
)

const (
	// patternWithin is the longest interval between two failures of a pod for which they still count as a pattern. Only
	// failures in a pattern are evidence that the model is failing.
	patternWithin = time.Minute

	// servesNobody is how long a model must begin no response before failed canaries count as evidence, if no canary for it
	// has ever succeeded. Until then, the model may be healthy and just reject canaries.
	servesNobody = 5 * time.Second
)

// health is the state from which a model is judged to be failing in this region.
type health struct {
	evidence    sender.Log[Evidence]
	breaker     breaker
	canaryValid bool             // a canary has succeeded before, so canaries are valid requests for this model
	diverted    regions.Permille // the fraction of a request that is still due to go to another region; see Diverts

	failedCanaries int       // the number of consecutive canaries that failed
	suspected      bool      // the model is under suspicion, so a canary should test it
	checking       bool      // a canary for the model is running
	nextCanary     time.Time // the earliest time for the next canary
	canaries       int       // a counter that rotates the canaries over the pods

	stalledPods int // pods in rotation that are stalled, as of the last tick
	takingPods  int
	silent      bool // the model as a whole seemed stalled at the last tick; see health.stalled
	// newStalls counts the pods that were found stalled since lastStart, which is when any pod last began a response.
	newStalls int
	lastStart time.Time

	stallSeen   time.Time // when this agent last found a pod stalled
	silenceSeen time.Time // when any agent of the region last found the model silent

	deaths []Death // oldest first
}

// failures records the times of the first and the last of a pod's recent failures, and the run of the pod's process and
// model in which they happened (see incarnation).
type failures struct {
	first, last time.Time
	of          *incarnation
}

// repeats records that the pod failed a request that began at the time began. It reports whether the pod had already failed
// another request before this one began. That tells a pattern of failures from a crash, which fails many requests at once.
func (b *backend) repeats(now, began time.Time) bool {
	if !b.responsive() {
		return false
	}
	if b.failures.of != b.incarnation || now.Sub(b.failures.last) > patternWithin {
		b.failures = failures{first: now, of: b.incarnation}
	}
	b.failures.last = now
	return began.After(b.failures.first)
}

// Report records the final result of a request that ran on this lease's pod, as evidence of whether the model is failing in
// this region. It may be called after [Lease.Done].
func (l *Lease) Report(now time.Time, req *regions.Request, result Evidence) {
	if l.slotless {
		return
	}
	by := sender.Of(req)
	p := l.pool
	m := l.backend.model
	p.mu.Lock()
	defer p.mu.Unlock()
	if result == FailedOnPod {
		l.backend.blamed = now
		if !m.mostPodsBlamed(now) {
			return // outlier detection deals with a few bad pods
		}
	}
	if result == Served {
		m.health.evidence.Add(now, by, result)
		return
	}
	// A canary generates one token, so it can confirm an error but says nothing about responses that break off later.
	wasCut := result == Interrupted || result == Unfinished
	m.health.suspected = m.health.suspected || !wasCut
	if l.backend.repeats(now, l.claimedAt) {
		m.health.evidence.Add(now, by, result)
		p.judgeLocked(now, m)
	}
}

// mostPodsBlamed reports whether over half of the pods have recently failed a request that another pod served. Such failures
// then count against the whole model, and not only against single pods.
func (m *model) mostPodsBlamed(now time.Time) bool {
	blamed := 0
	taking := 0
	for _, b := range m.backends {
		if b.listed && b.responsive() {
			taking++
			if now.Sub(b.blamed) < evidenceFor {
				blamed++
			}
		}
	}
	return 2*blamed > taking
}

// judgeLocked opens the model's breaker if the results of recent requests and canaries show that its pods fail valid
// requests.
func (p *Pool) judgeLocked(now time.Time, m *model) {
	h := &m.health
	trustCanary := h.canaryValid || now.Sub(h.lastStart) >= servesNobody
	if !h.breaker.open && showsFailing(h.evidence.BySender(now.Add(-evidenceFor)), trustCanary, h.suspected) {
		p.tripLocked(now, m, "errors")
	}
}

func (p *Pool) tripLocked(now time.Time, m *model, reason string) {
	m.health.breaker.trip(now)
	p.metrics.trips.WithLabelValues(string(m.name), reason).Inc()
	p.notify()
}

// tickHealthLocked looks for stalls among the model's pods, and opens or closes the model's breaker. passed is the time
// since the previous tick.
func (p *Pool) tickHealthLocked(now time.Time, m *model, passed time.Duration) {
	h := &m.health
	h.stalledPods = 0
	h.takingPods = 0
	failing := false
	for _, b := range m.backends {
		wasFailing := b.stall.failing
		b.watchProgress(now, passed)
		if b.stall.failing != wasFailing {
			p.notify()
		}
		if b.state().Takes() {
			h.takingPods++
			failing = failing || b.stall.failing
			if b.stall.stalled {
				h.stalledPods++
			}
		}
	}
	m.noteReady()
	if h.silent != h.stalled() {
		h.silent = !h.silent
		m.speed.forget() // waits for a stalled pod say nothing about its speed
		p.notify()
	}
	switch {
	case h.silent && failing && !h.breaker.open:
		p.tripLocked(now, m, "stalled")
	case !h.silent && h.breaker.open && h.breaker.mayClose(now):
		// Results and timings from before the recovery say nothing about the repaired pods.
		h.breaker.close(now)
		h.evidence = h.evidence[:0]
		m.speed.forget()
		p.notify()
	}
}

// stalled reports whether the model as a whole seems stalled. That is so if all its pods in rotation are stalled, or if two
// pods have stalled with no pod beginning a response since. The second rule spares a region with little traffic from losing
// one request to each pod before the stall is noticed.
func (h *health) stalled() bool {
	return h.stalledPods > 0 && h.stalledPods >= h.takingPods || min(h.stalledPods, h.newStalls) >= 2
}

// withheld returns the share of new requests that should go to other regions because the model is failing, silent or
// recovering here. It is the value of [regions.ModelStatus.Failing].
func (h *health) withheld(now time.Time) regions.Permille {
	if h.silent && !h.breaker.open {
		return evict.SilentShare
	}
	return h.breaker.withheld(now)
}

// Suspect makes a canary test the named model, because another agent of the region finds the model failing. An agent with
// few requests would otherwise have to lose some of them to find that out.
func (p *Pool) Suspect(name regions.ModelName) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if m := p.models[name]; m != nil {
		m.health.suspected = true
	}
}

// SuspectStall records that an agent of the region finds the named model silent. Canaries then test the model's pods on
// which this agent has no requests.
func (p *Pool) SuspectStall(now time.Time, name regions.ModelName) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if m := p.models[name]; m != nil {
		m.health.silenceSeen = now
	}
}

// Diverts reports whether a new request should go to another region if one can take it, because the model
// is failing or silent here, or has only begun to recover.
func (p *Pool) Diverts(now time.Time, name regions.ModelName) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models[name]
	if m == nil {
		return false
	}
	h := &m.health
	if h.silent {
		return true
	}
	h.diverted += h.breaker.withheld(now)
	if h.diverted < regions.Whole {
		return false
	}
	h.diverted -= regions.Whole
	return true
}
