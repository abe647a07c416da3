package pool

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/evict"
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

// health is the state from which a model is found to be failing in this region.
type health struct {
	evidence sender.Log[Evidence]
	breaker  breaker
	diverted core.Permille // the fraction of a request that is still due to go to another region; see Pool.ShouldDivert

	canaries modelCanaries // canary.go
	stalls   modelStalls   // stall.go
	deaths   deaths        // deaths.go
}

// failures records when a pod has failed requests.
type failures struct {
	first, last time.Time    // of the recent failures
	of          *incarnation // in which the recent failures happened
	failedAlone time.Time    // when the pod last failed a request that another pod then served
}

// repeats records that the pod, in the incarnation of, failed a request that began at the time began. It reports whether the
// pod had already failed another request before this one began. That tells a pattern of failures from a crash, which fails
// many requests at once.
func (f *failures) repeats(now, began time.Time, of *incarnation) bool {
	if f.of != of || now.Sub(f.last) > patternWithin {
		f.first, f.of = now, of
	}
	f.last = now
	return began.After(f.first)
}

// RecordResult records the final result of a request that ran on this lease's pod, as evidence of whether the model is
// failing in this region. It may be called after [Lease.Done].
func (l *Lease) RecordResult(now time.Time, req *core.Request, result Evidence) {
	if l.slot.none {
		return
	}
	by := sender.Of(req)
	p := l.pool
	m := l.backend.model
	p.mu.Lock()
	defer p.mu.Unlock()
	if result == FailedOnPod {
		l.backend.failures.failedAlone = now
		if !m.mostPodsFailed(now) {
			return // outlier detection deals with a few bad pods
		}
	}
	if result == Served {
		m.health.evidence.Add(now, by, result)
		return
	}
	// A canary generates one token, so it can confirm an error but says nothing about responses that break off later.
	if wasCut := result == Interrupted || result == Unfinished; !wasCut {
		m.health.canaries.suspect()
	}
	if b := l.backend; b.responsive() && b.failures.repeats(now, l.arrival.at, b.facts.incarnation) {
		m.health.evidence.Add(now, by, result)
		m.evaluateHealth(now, &p.events)
	}
}

// mostPodsFailed reports whether over half of the pods have recently failed a request that another pod served. Such failures
// then count against the whole model, and not only against single pods.
func (m *model) mostPodsFailed(now time.Time) bool {
	blamed := 0
	taking := 0
	for _, b := range m.backends {
		if b.discovery.listed && b.responsive() {
			taking++
			if now.Sub(b.failures.failedAlone) < evidenceFor {
				blamed++
			}
		}
	}
	return 2*blamed > taking
}

// evaluateHealth opens the model's breaker if the results of recent requests and canaries show that its pods fail valid
// requests.
func (m *model) evaluateHealth(now time.Time, ev *events) {
	h := &m.health
	trustCanary := h.canaries.valid || now.Sub(h.stalls.lastStart) >= servesNobody
	if !h.breaker.open && showsFailing(h.evidence.BySender(now.Add(-evidenceFor)), trustCanary, h.canaries.suspected) {
		m.openBreaker(now, "errors", ev)
	}
}

func (m *model) openBreaker(now time.Time, reason string, ev *events) {
	m.health.breaker.trip(now)
	ev.metrics.trips.WithLabelValues(string(m.name), reason).Inc()
	ev.statusChanged()
}

// tickHealth looks for stalls among the model's pods, and opens or closes the model's breaker. passed is the time
// since the previous tick.
func (m *model) tickHealth(now time.Time, passed time.Duration, ev *events) {
	h := &m.health
	failing := m.countStalls(now, passed, ev)
	m.noteReady()
	if h.stalls.updateSilent() {
		m.speed.forget() // waits for a stalled pod say nothing about its speed
		ev.statusChanged()
	}
	switch {
	case h.stalls.silent && failing && !h.breaker.open:
		m.openBreaker(now, "stalled", ev)
	case !h.stalls.silent && h.breaker.open && h.breaker.mayClose(now):
		// Results and timings from before the recovery say nothing about the repaired pods.
		h.breaker.close(now)
		h.evidence = h.evidence[:0]
		m.speed.forget()
		ev.statusChanged()
	}
}

// withheld returns the share of new requests that should go to other regions because the model is failing, silent or
// recovering here. It is the value of [core.ModelStatus.Failing].
func (h *health) withheld(now time.Time) core.Permille {
	if h.stalls.silent && !h.breaker.open {
		return evict.SilentShare
	}
	return h.breaker.withheld(now)
}

// SuspectModel makes a canary test the named model, because another agent of the region finds the model failing. An agent with
// few requests would otherwise have to lose some of them to find that out.
func (p *Pool) SuspectModel(name core.ModelName) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if m := p.models.byName[name]; m != nil {
		m.health.canaries.suspect()
	}
}

// SuspectStall records that an agent of the region finds the named model silent. Canaries then test the model's pods on
// which this agent has no requests.
func (p *Pool) SuspectStall(now time.Time, name core.ModelName) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if m := p.models.byName[name]; m != nil {
		m.health.stalls.recordSilence(now)
	}
}

// ShouldDivert reports whether a new request should go to another region if one can take it, because the model
// is failing or silent here, or has only begun to recover.
func (p *Pool) ShouldDivert(now time.Time, name core.ModelName) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models.byName[name]
	if m == nil {
		return false
	}
	h := &m.health
	if h.stalls.silent {
		return true
	}
	h.diverted += h.breaker.withheld(now)
	if h.diverted < core.Whole {
		return false
	}
	h.diverted -= core.Whole
	return true
}

const (
	// evidenceFor is how long the result of a request counts as evidence about a model or a pod.
	evidenceFor = 30 * time.Second

	// A model is failing if at least minFailures of its recent results are failures, and they are at least one in
	// failingOneIn of those results. In that share, an error that reached its client counts twice.
	minFailures  = 3
	failingOneIn = 4
)

// tally counts one sender's results: all of them, the failures among them, and the failures that reached the client as errors.
type tally struct{ failures, unretried, results int }

// tallyOf returns the tally of results, leaving out those of the ignored kinds.
func tallyOf(results []Evidence, ignored ...Evidence) (n tally) {
	for _, result := range results {
		if slices.Contains(ignored, result) {
			continue
		}
		n.results++
		if result != Served {
			n.failures++
		}
		if result == Erred {
			n.unretried++
		}
	}
	return n
}

// sendersWith returns the number of senders that have had a result of the given kind.
func sendersWith(bySender map[sender.ID][]Evidence, kind Evidence) (n int) {
	for _, results := range bySender {
		if slices.Contains(results, kind) {
			n++
		}
	}
	return n
}

// showsFailing reports whether the recent results in bySender show that a model's pods fail valid requests. trustCanary means
// that canaries are known or assumed to be valid requests, and canaryPending that a canary is about to test the model.
//
//   - The few senders with the most failures are left out, so that they cannot make the model count as failing for others.
//     If trusted canaries fail too, only one sender is left out.
//   - If there is only one sender, its failures count only while no canary has a result or is pending.
//   - Errors that clients got ([Erred]) count only if a trusted canary has failed too.
//   - Streams that the engine ended early ([Unfinished]) count only if at least two senders have had them.
func showsFailing(bySender map[sender.ID][]Evidence, trustCanary, canaryPending bool) bool {
	canary := tallyOf(bySender[sender.Agent], Erred)
	confirmed := trustCanary && canary.failures > 0
	var ignored []Evidence
	if !confirmed {
		ignored = append(ignored, Erred)
	}
	if sendersWith(bySender, Unfinished) < 2 {
		ignored = append(ignored, Unfinished)
	}
	var tallies []tally
	for _, results := range bySender {
		if n := tallyOf(results, ignored...); n.results > 0 {
			tallies = append(tallies, n)
		}
	}
	slices.SortFunc(tallies, func(a, b tally) int {
		return cmp.Or(b.failures-a.failures, a.results-b.results, b.unretried-a.unretried)
	})
	clients := len(tallies) - min(1, canary.results)
	doubted := sender.Doubted(clients)
	switch {
	case confirmed:
		doubted = 1
	case canary.failures > 0: // the model may just reject canaries, so leave out one more sender for them
		doubted++
	case canary.results > 0, canaryPending:
		doubted = max(1, doubted)
	}
	for doubted > 1 && tallies[doubted-1].failures == 1 {
		doubted-- // a single failure decides nothing, and leaving it out would hide a fault spread over many senders
	}
	var rest tally
	for _, n := range tallies[min(doubted, len(tallies)):] {
		rest.failures += n.failures
		rest.unretried += n.unretried
		rest.results += n.results
	}
	return rest.failures >= minFailures && failingOneIn*(rest.failures+rest.unretried) >= rest.results
}

const (
	// firstHold is the least time for which a model's breaker stays open. That time doubles, up to longestHold, each time
	// that the model fails again within forgetTrips of its recovery.
	firstHold   = 5 * time.Second
	longestHold = 2 * time.Minute
	forgetTrips = 5 * time.Minute

	// passesToRecover is how many canaries in a row must not fail before the breaker closes and recovery begins. After
	// longestHold, recovery begins regardless, in case the canary itself is at fault.
	passesToRecover = 5

	// recoveryTime is how long it takes after the breaker closes until the local pods get all requests again. Their share
	// grows quadratically, so that in the first seconds only a few requests test them.
	recoveryTime = 20 * time.Second
)

// breaker is the circuit breaker of a model in this region. While it is open, the model is failing and new
// requests go to other regions if possible. The zero value is closed.
type breaker struct {
	open   bool
	since  time.Time // when the breaker last opened or closed
	trips  int
	passes int // consecutive canaries that did not fail
}

// trip opens the breaker. If the breaker closed only recently, its minimum time to stay open doubles.
func (b *breaker) trip(now time.Time) {
	if now.Sub(b.since) > forgetTrips {
		b.trips = 0
	}
	*b = breaker{open: true, since: now, trips: b.trips + 1}
}

// recordCanary counts the consecutive canaries that have passed.
func (b *breaker) recordCanary(passed bool) {
	if passed {
		b.passes++
	} else {
		b.passes = 0
	}
}

// mayClose reports whether an open breaker may close: enough canaries have passed and the breaker has been open for its
// minimum time (see firstHold), or the breaker has been open for longestHold.
func (b *breaker) mayClose(now time.Time) bool {
	held := now.Sub(b.since)
	return held >= longestHold || b.passes >= passesToRecover && held >= firstHold<<min(b.trips-1, 10)
}

// close closes the breaker, which begins the gradual recovery.
func (b *breaker) close(now time.Time) { *b = breaker{since: now, trips: b.trips} }

// withheld returns the share of new requests that should go to other regions.
func (b *breaker) withheld(now time.Time) core.Permille {
	if b.open {
		return core.Whole
	}
	if b.trips == 0 || now.Sub(b.since) >= recoveryTime {
		return 0
	}
	done := core.Permille(max(0, now.Sub(b.since)) * time.Duration(core.Whole) / recoveryTime)
	return min(evict.SilentShare-1, core.Whole-done*done/core.Whole)
}
