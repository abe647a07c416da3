package pool

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

const (
	// CanaryTimeout is how long a canary from [Pool.Canaries] may take.
	CanaryTimeout = 4 * time.Second

	// CanariesEvery is the interval at which to call [Pool.Canaries].
	CanariesEvery = 250 * time.Millisecond

	// canaryPause is the least time between a canary that did not fail and the next canary for the same pod or model. The
	// pause is needed because clients can raise suspicions at will.
	canaryPause = time.Second
)

// Canary tells the caller to have a pod generate one token, as a test, because the pod or its model is under suspicion.
type Canary struct {
	Pod   core.Pod
	Model core.ModelName

	backend  *backend
	began    time.Time
	held     int    // this agent's requests on the pod when the canary began
	ended    uint64 // the backend's count of ended requests at that time
	forModel bool   // the canary was caused by the model's errors, and not by this pod's silence
}

// AfterErrors reports whether the canary was caused by the model's errors, as opposed to a pod's silence.
func (c Canary) AfterErrors() bool { return c.forModel }

// podCanary schedules the canaries that test a silent pod.
type podCanary struct {
	running  bool
	next     time.Time // the earliest time for the next canary
	timedOut time.Time // when a canary on this pod last got no response
}

// start marks a canary as running if one may be sent now, and reports whether it did.
func (c *podCanary) start(now time.Time) bool {
	if c.running || now.Before(c.next) {
		return false
	}
	c.running = true
	return true
}

// finish records that the canary has ended, and that the next one must wait for pause.
func (c *podCanary) finish(now time.Time, pause time.Duration) {
	c.running, c.next = false, now.Add(pause)
}

// modelCanaries schedules the canaries that test a model after errors.
type modelCanaries struct {
	valid     bool // a canary has succeeded before, so canaries are valid requests for this model
	suspected bool // the model is under suspicion, so a canary should test it
	running   bool
	failed    int       // the number of consecutive canaries that failed
	next      time.Time // the earliest time for the next canary
	turn      int       // a counter that rotates the canaries over the pods
}

func (c *modelCanaries) suspect() { c.suspected = true }

// finish records observed, the result of a canary, and reports whether the canary failed. After a failure the model stays under
// suspicion, and further canaries follow at once, until one does not fail, the breaker is open, or more than
// [sender.PerSender] have failed in a row.
func (c *modelCanaries) finish(now time.Time, observed core.ObservationKind, isBreakerOpen bool) (failed bool) {
	c.running = false
	failed = observed != 0 && observed != core.SawReady && observed != core.SawTimeout // a timeout may only mean a long queue
	c.suspected = failed && !isBreakerOpen && c.failed < sender.PerSender
	if !c.suspected {
		c.next = now.Add(canaryPause)
	}
	if failed {
		c.failed++
	} else if observed != core.SawTimeout {
		c.failed = 0
	}
	return failed
}

// Canaries returns the canaries that are due. The caller must send each and pass the result to
// [Pool.CanaryDone].
func (p *Pool) Canaries(now time.Time) []Canary {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.tickLocked(now)
	var out []Canary
	for _, m := range p.models.inOrder() {
		for _, b := range m.backends {
			st := &b.stall
			suspected := st.isSilent() || b.mayShareStall(now)
			if suspected && b.discovery.listed && st.canary.start(now) {
				out = append(out, b.canary(now, false))
			}
		}
		if b := m.nextToCheck(now); b != nil {
			m.health.canaries.running = true
			out = append(out, b.canary(now, true))
		}
	}
	return out
}

// mayShareStall reports whether the pod should get a canary because other pods have stalled since it was last tested, and
// this agent has no request on it that would reveal a stall. Without a canary, finding out would cost a client's request.
//
// Only an engine that reports its load gets such a canary, because any other server may charge for it. A full pod may leave
// a canary unanswered, so it is tested only once the whole model is silent.
func (b *backend) mayShareStall(now time.Time) bool {
	h := &b.model.health
	afterPod := b.stall.canary.next.Before(h.stalls.stallSeen) && b.load(now) < b.open()
	afterModel := b.stall.canary.next.Before(h.stalls.silenceSeen) && b.open() > 0
	unchecked := afterPod || afterModel
	return unchecked && b.requests.inFlight == 0 && now.Sub(b.facts.load.at) < gaugesFor
}

func (b *backend) canary(now time.Time, forModel bool) Canary {
	r := &b.requests
	return Canary{Pod: b.pod.spec.Pod, Model: b.model.name, backend: b, began: now, held: r.inFlight, ended: r.ended, forModel: forModel}
}

// nextToCheck returns the pod that should get the model's next canary, or nil if none is due.
func (m *model) nextToCheck(now time.Time) *backend {
	h := &m.health
	if !h.canaries.suspected && !h.breaker.open || h.canaries.running || now.Before(h.canaries.next) {
		return nil
	}
	for range m.backends {
		h.canaries.turn++
		if b := m.backends[h.canaries.turn%len(m.backends)]; b.open() > 0 && !b.stall.stalled {
			return b
		}
	}
	return nil
}

// CanaryDone records a canary's result, which confirms or clears the suspicion of its pod or model. observed is
// [core.SawReady] if the pod generated a token, zero if the result is inconclusive, and otherwise the kind of failure.
func (p *Pool) CanaryDone(now time.Time, c Canary, observed core.ObservationKind) {
	p.mu.Lock()
	defer p.mu.Unlock()
	b := c.backend
	p.models.wakeBackend(b)
	b.watchProgress(now, 0)
	if observed == core.SawTimeout && (b.stall.lastOutput.After(c.began) || b.explainsSilence(now)) {
		observed = 0 // the pod is busy
	}
	if observed == core.SawReady {
		b.recordOvertaking(c.held, c.ended)
	}
	b.applyCanary(now, observed, &p.events)
	if observed == core.SawTimeout {
		b.checkHung(now, c, &p.events)
	}
	switch {
	case c.forModel:
		b.model.applyCanary(now, observed, &p.events)
	case observed == 0 && !b.stall.stalled:
		b.stall.canary.finish(now, suspectSilence) // wait as long as if the canary had ended the silence
	default:
		b.stall.canary.finish(now, canaryPause)
	}
}

// applyCanary decides from a canary's result whether a pod has stalled.
func (b *backend) applyCanary(now time.Time, observed core.ObservationKind, ev *events) {
	if observed == core.SawTimeout {
		b.stall.canary.timedOut = now
	}
	switch {
	case observed == core.SawReady:
		b.model.health.canaries.valid = true
		b.recordStart(now)
	case !b.responsive():
	case observed == core.SawTimeout, b.requests.inFlight > 0 && b.isOverdue() && !b.explainsSilence(now):
		b.markStalled(now, ev)
	case observed != 0 && now.Sub(b.stall.canary.timedOut) < evidenceFor:
		// An error does not show that the pod has recovered from a recent timeout. If only errors follow, though, the model
		// may just reject canaries, so this case lasts only for evidenceFor.
	case b.requests.inFlight == 0:
		// The canary cannot tell, so let requests try the pod again.
		b.stall.endSilence(&b.size.estimator)
	}
	b.watchProgress(now, 0)
}

// applyCanary adds observed, the result of a canary, to the evidence about m.
func (m *model) applyCanary(now time.Time, observed core.ObservationKind, ev *events) {
	h := &m.health
	failed := h.canaries.finish(now, observed, h.breaker.open)
	if failed {
		h.evidence.Add(now, sender.Agent, FailedHere)
	} else if observed == core.SawReady {
		h.evidence.Add(now, sender.Agent, Served)
	}
	h.breaker.recordCanary(!failed && observed != core.SawTimeout)
	m.evaluateHealth(now, ev)
}
