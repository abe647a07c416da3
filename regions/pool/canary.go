package pool

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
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
	Pod   regions.Pod
	Model regions.ModelName

	backend  *backend
	began    time.Time
	held     int    // this agent's requests on the pod when the canary began
	ended    uint64 // the backend's count of ended requests at that time
	forModel bool   // the canary was caused by the model's errors, and not by this pod's silence
}

// AfterErrors reports whether the canary was caused by the model's errors, as opposed to a pod's silence.
func (c Canary) AfterErrors() bool { return c.forModel }

// Canaries returns the canaries that are due. The caller must send each and pass the result to
// [Pool.CanaryDone].
func (p *Pool) Canaries(now time.Time) []Canary {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.tickLocked(now)
	var out []Canary
	for _, m := range p.sortedModelsLocked() {
		for _, b := range m.backends {
			st := &b.stall
			suspected := st.stalled || st.silent >= suspectSilence || b.mayShareStall(now)
			if suspected && b.listed && !st.checking && !now.Before(st.nextCanary) {
				st.checking = true
				out = append(out, b.canary(now, false))
			}
		}
		if b := m.nextToCheck(now); b != nil {
			m.health.checking = true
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
	afterPod := b.stall.nextCanary.Before(h.stallSeen) && b.load(now) < b.open()
	afterModel := b.stall.nextCanary.Before(h.silenceSeen) && b.open() > 0
	unchecked := afterPod || afterModel
	return unchecked && b.inFlight == 0 && now.Sub(b.reported.at) < gaugesFor
}

func (b *backend) canary(now time.Time, forModel bool) Canary {
	return Canary{Pod: *b.pod.spec, Model: b.model.name, backend: b, began: now, held: b.inFlight, ended: b.ended, forModel: forModel}
}

// nextToCheck returns the pod that should get the model's next canary, or nil if none is due.
func (m *model) nextToCheck(now time.Time) *backend {
	h := &m.health
	if !h.suspected && !h.breaker.open || h.checking || now.Before(h.nextCanary) {
		return nil
	}
	for range m.backends {
		h.canaries++
		if b := m.backends[h.canaries%len(m.backends)]; b.open() > 0 && !b.stall.stalled {
			return b
		}
	}
	return nil
}

// CanaryDone records a canary's result, which confirms or clears the suspicion of its pod or model. sight is
// [regions.SawReady] if the pod generated a token, zero if the result is inconclusive, and otherwise the kind of failure.
func (p *Pool) CanaryDone(now time.Time, c Canary, sight regions.Sight) {
	p.mu.Lock()
	defer p.mu.Unlock()
	b := c.backend
	p.wakeLocked(b)
	b.watchProgress(now, 0)
	if sight == regions.SawTimeout && (b.stall.lastOutput.After(c.began) || b.explainsSilence(now)) {
		sight = 0 // the pod is busy
	}
	if sight == regions.SawReady {
		b.recordOvertaking(c.held, c.ended)
	}
	p.judgePodLocked(now, b, sight)
	if sight == regions.SawTimeout && !b.stall.hung && b.seemsHung(now, c) {
		b.stall.hung = true
		p.notify()
	}
	if !c.forModel {
		b.stall.checking = false
		b.stall.nextCanary = now.Add(canaryPause)
		if sight == 0 && !b.stall.stalled {
			b.stall.nextCanary = now.Add(suspectSilence) // wait as long as if the canary had ended the silence
		}
		return
	}
	p.judgeModelLocked(now, b.model, sight)
}

// judgePodLocked decides from a canary's result whether a pod has stalled.
func (p *Pool) judgePodLocked(now time.Time, b *backend, sight regions.Sight) {
	if sight == regions.SawTimeout {
		b.stall.timedOut = now
	}
	switch {
	case sight == regions.SawReady:
		b.model.health.canaryValid = true
		b.recordStart(now)
	case !b.responsive():
	case sight == regions.SawTimeout, b.inFlight > 0 && b.overdue() && !b.explainsSilence(now):
		p.markStalled(now, b)
	case sight != 0 && now.Sub(b.stall.timedOut) < evidenceFor:
		// An error does not show that the pod has recovered from a recent timeout. If only errors follow, though, the model
		// may just reject canaries, so this case lasts only for evidenceFor.
	case b.inFlight == 0:
		// The canary cannot tell, so let requests try the pod again.
		b.endSilence()
	}
	b.watchProgress(now, 0)
}

// judgeModelLocked adds sight, the result of a canary, to the evidence about m. After a failed canary the model stays under
// suspicion, and further canaries follow at once, until one does not fail, the breaker opens, or more than
// [sender.PerSender] have failed in a row.
func (p *Pool) judgeModelLocked(now time.Time, m *model, sight regions.Sight) {
	h := &m.health
	h.checking = false
	failed := sight != 0 && sight != regions.SawReady && sight != regions.SawTimeout // a timeout may only mean a long queue
	h.suspected = failed && !h.breaker.open && h.failedCanaries < sender.PerSender
	if !h.suspected {
		h.nextCanary = now.Add(canaryPause)
	}
	switch {
	case failed:
		h.failedCanaries++
		h.breaker.passes = 0
		h.evidence.Add(now, sender.Agent, FailedHere)
	case sight == regions.SawTimeout:
		h.breaker.passes = 0
	case sight == regions.SawReady:
		h.evidence.Add(now, sender.Agent, Served)
		fallthrough
	default:
		h.failedCanaries = 0
		h.breaker.passes++
	}
	p.judgeLocked(now, m)
}
