package pool

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

// Lease is one request's reservation of a slot on a pod. It lasts from [Pool.Claim] until [Lease.Done]. The fields that
// change after the claim are guarded by the pool's lock.
type Lease struct {
	pool    *Pool
	backend *backend
	spec    *podSpec
	by      sender.ID

	state       leaseState
	slot        leaseSlots
	arrival     arrival          // load.go: the state of the pod at claim time
	fingerprint leaseFingerprint // facts.go: the model that serves the request
	prompt      prompt           // cache.go: what the pod has cached of the prompt
	context     leaseContext     // contexts.go: set only if the pod's requests may share a context
	demand      demand           // work.go: how the request delays the pod's others
	stream      stream           // streams.go: set only for streams
	rank        leaseRank        // ranks.go: set only on a data-parallel server
}

// leaseState records what the holder of a lease has reported about its request.
type leaseState struct {
	began   bool // the first byte of the response has been recorded
	done    bool
	timed   bool // the lease's requests are measured by Lease.TimeRequest
	suspect bool // the lease counts in its backend's checks.pendingRetries
	full    bool // the pod refused the request as full
}

// leaseSlots describes what a lease holds on its pod.
type leaseSlots struct {
	none   bool     // the request takes no slot
	reuses bool     // the request leaves a connection for which later requests prefer this pod
	extra  int      // the slots that Lease.AddSlot has added
	low    *reserve // where the model's slots of low priority are counted; nil for other priorities
}

// countLow adds by to the number of slots that the model's requests of low priority hold, if these are such slots.
func (s *leaseSlots) countLow(by int) {
	if s.low != nil {
		s.low.lowInFlight += by
	}
}

// Pod returns the pod's description as it was at claim time. The caller must not modify its Models.
func (l *Lease) Pod() core.Pod { return l.spec.Pod }

// Address returns the IP address and port of one of the pod's frontends.
func (l *Lease) Address(f core.Frontend) string { return l.spec.addresses[f] }

// occupyLocked takes a slot of b for req and returns the lease. cached is the number of bytes of the prompt that b is
// expected to have cached.
func (p *Pool) occupyLocked(now time.Time, b *backend, req *core.Query, cached int) *Lease {
	p.models.wakeBackend(b)
	b.pod.lastClaim = p.claims
	l := p.newLeaseLocked(b)
	l.by = sender.Of(&req.Request)
	l.arrival = b.arrive(now)
	p.events.loadChanged()
	if req.Class < core.ClassNormal {
		l.slot.low = p.reserves.byModel[b.model.name]
	}
	l.slot.countLow(1)
	l.recordPrompt(now, req, cached)
	l.addDemand(req)
	l.holdContext(now, req)
	if req.Streams {
		l.awaitFirstToken(now, max(0, req.PromptBytes-cached))
	} else {
		l.watchCall()
	}
	b.stepOutlier(now, verdict.EventTick, &p.options)
	b.stall.expectPrompt(now, max(l.stream.mostWork, req.PromptBytes), &b.model.latency)
	return l
}

// leaseBatch is the number of leases allocated together. Leases are never
// reused, so that a double release can be detected.
const leaseBatch = 32

// newLeaseLocked returns a lease on b from preallocated storage, with only the fields that every lease has.
func (p *Pool) newLeaseLocked(b *backend) *Lease {
	if len(p.leases) == 0 {
		p.leases = make([]Lease, leaseBatch)
	}
	l := &p.leases[0]
	p.leases = p.leases[1:]
	l.pool, l.backend, l.spec = p, b, b.pod.spec
	l.fingerprint = leaseFingerprint{b.facts.Fingerprint, b.facts.incarnation}
	l.prompt.salts = b.cache.salts
	return l
}

// ClaimSamePod returns another lease on l's pod, even if that pod is full or out of rotation. It is for a request that can
// neither wait nor go to another pod. l may already have been released.
func (l *Lease) ClaimSamePod(now time.Time, req core.Query) *Lease {
	p := l.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	p.claims++
	return p.occupyLocked(now, l.backend, &req, 0)
}

// AddSlot reserves another slot on the lease's pod, for a request that runs several generations at once. It reports whether a
// slot was free.
func (l *Lease) AddSlot(now time.Time) bool {
	p := l.pool
	b := l.backend
	p.mu.Lock()
	defer p.mu.Unlock()
	if l.state.done || l.slot.none {
		return false
	}
	if _, room := b.candidate(now, b.open()); !room {
		b.hold(now, false, &p.options)
		return false
	}
	if l.slot.low != nil && p.reserves.isReserved(now, b, &core.Query{Request: core.Request{Model: b.model.name, Class: core.ClassLow}}, &p.options) {
		return false
	}
	l.slot.extra++
	l.slot.countLow(1)
	b.requests.claim()
	p.events.loadChanged()
	return true
}

// ReleaseSlot releases a slot reserved by [Lease.AddSlot].
func (l *Lease) ReleaseSlot() {
	p := l.pool
	b := l.backend
	p.mu.Lock()
	held := l.slot.extra > 0 && !l.state.done
	if held {
		l.slot.extra--
		l.slot.countLow(-1)
		b.requests.release()
		p.events.loadChanged()
	}
	p.mu.Unlock()
	if held {
		l.notifyFree()
	}
}

// Done releases the lease and records the outcome. Call it exactly once;
// further calls only increment a metric.
func (l *Lease) Done(now time.Time, out core.Outcome) {
	p := l.pool
	b := l.backend
	if !l.release(now, out) {
		p.events.metrics.doubles.Inc()
		return
	}
	p.events.metrics.ends.Get(labels[core.End]{b.model.name, out.End}).Inc()
	if !l.slot.none {
		l.notifyFree()
	}
}

// release frees the lease's slots. It returns false if they were already freed.
func (l *Lease) release(now time.Time, out core.Outcome) bool {
	p := l.pool
	b := l.backend
	p.mu.Lock()
	defer p.mu.Unlock()
	if l.state.done {
		return false
	}
	l.state.done = true
	l.fingerprint.release()
	if l.slot.none {
		b.requests.slotless--
	} else {
		for range 1 + l.slot.extra {
			l.slot.countLow(-1)
			b.requests.release()
		}
		l.endStream()
		l.endDemand()
		l.endCall(out.End)
		l.endPrompt(now, &out)
		l.releaseContext(now, &out)
		l.rank.release()
		p.events.loadChanged()
		l.recordOutcome(now, out)
	}
	if !b.discovery.listed && b.requests.idle() {
		b.pod.sweep()
		p.models.wakeAllOn(b.pod)
		p.pods.sweep()
		p.events.statusChanged()
	}
	return true
}

// recordOutcome updates the pod's health and statistics. Only completed
// requests enter the latency means, so that a pod that fails quickly does not
// look fast.
func (l *Lease) recordOutcome(now time.Time, out core.Outcome) {
	b := l.backend
	switch {
	case l.state.full:
		b.recordRefusal(now, l.by, b.load(now), &l.pool.options)
		out.End = core.EndNotStarted
	case out.End == core.EndFailed && l.podWentDownLocked():
		out.End = core.EndPodLost
	}
	switch out.End {
	case core.EndServed:
		b.refusals.endPause()
		b.requests.served++
		b.model.traffic.completions++
		b.model.latency.largest.include(l.prompt.size)
		l.measure(now, out)
		l.learnRetention(now, out)
		l.recordConnection(now)
		b.stepOutlier(now, verdict.EventServed, &l.pool.options)
	case core.EndPodLost, core.EndPodError, core.EndTimeout:
		if out.End == core.EndTimeout && !out.Parts && b.requests.served > l.arrival.served {
			break // the pod completed others meanwhile, so this request may just be long
		}
		b.requests.failed++
		if b.checks.timeOut() && !b.checks.delivering {
			break // the pod is only paused, and must not be ejected for this request when it resumes
		}
		b.ejection.record.Failed(now, l.arrival.inFlight, !l.state.began)
		if l.state.began || out.SawBytes {
			b.stepOutlier(now, verdict.EventFailed, &l.pool.options)
		} else {
			b.stepOutlier(now, verdict.EventRefused, &l.pool.options)
		}
		l.pool.maybeEjectLocked(now, b)
		return
	case core.EndClientGone, core.EndNotStarted, core.EndFailed, core.EndOverdue:
		// Not attributable to the pod.
	}
	if !l.state.began {
		b.ejection.record.Dropped()
	}
	b.stepOutlier(now, verdict.EventTick, &l.pool.options)
}

// notifyFree calls OnFree for every model on the lease's pod, since those models share the pod's capacity. The lease's own
// model comes last, so that the models on one engine get freed slots in rotation.
func (l *Lease) notifyFree() {
	models := l.spec.Models
	if len(models) > fewModels {
		var scratch [fewModels]core.ModelName
		l.pool.mu.Lock()
		names := l.backend.waitingNames(scratch[:0])
		l.pool.mu.Unlock()
		for _, name := range names {
			l.pool.notifyFree(name)
		}
		return
	}
	own := slices.IndexFunc(models, func(m core.PodModel) bool { return m.Name == l.backend.model.name })
	for i := range models {
		l.pool.notifyFree(models[(own+1+i)%len(models)].Name)
	}
}
