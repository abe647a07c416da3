package pool

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/caches/cachedtokens"
	"github.com/rhumb-lb/rhumb/regions/caches/conversations"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/pool/capacity"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

// Lease is one request's reservation of a slot on a pod. It lasts from [Pool.Claim] until [Lease.Done].
type Lease struct {
	pool        *Pool
	backend     *backend
	spec        *regions.Pod
	fingerprint regions.Fingerprint // at claim time
	// incarnation gives the fingerprint of the model that the pod had loaded at claim time, even if that is learned later.
	// It is set to nil if the lease is released before the fingerprint is known. It is guarded by the pool's lock.
	incarnation *incarnation
	slotless    bool
	reuses      bool   // the request leaves a connection for which later requests prefer this pod
	slots       int    // the model's slots on the pod at claim time
	inFlight    int    // the model's other requests on the pod at claim time
	ahead       int    // the pod's reported queue length at claim time
	served      uint64 // the backend's count of served requests at claim time
	ended       uint64 // the backend's count of ended requests at claim time
	by          sender.ID
	ticket      capacity.Ticket
	low         *reserve // where the model's slots of low priority are counted; nil for other priorities

	order     uint64 // the lease's position among the backend's claims
	onlyOwn   bool   // at claim time, the pod held no request of another agent or model
	loads     bool   // the pod had to load the model for this request
	claimedAt time.Time
	size      requestSize
	unseen    int                 // prompt bytes that the pod probably has not cached, with any selector; 0 if unsure
	forecast  *prefix.Forecast    // the expected cache hit; nil unless the request has prompt hashes
	turn      *conversations.Turn // nil unless the model's ledger counts the request
	rank      *rank               // the chosen rank of a data-parallel server, or nil
	ranks     *ranks
	quote     cachedtokens.Quote
	entry     cachedtokens.Ticket

	// These are set only for streams.
	uncached  int  // prompt bytes that the pod must read
	work      int  // prompt bytes that the pod must read for this and all earlier starting streams
	mostWork  int  // the same, if all of those prompts are on this stream's data-parallel rank
	exclusive int  // prompt bytes that this pod has cached, but some other candidate has not
	sampled   bool // the wait for the first token was added to the model's speed; guarded by the pool's lock
	streaming bool // counted in backend.streaming; guarded by the pool's lock

	more    int  // extra slots taken by More; guarded by the pool's lock
	timed   bool // the lease's requests are measured by Time; guarded by the pool's lock
	began   bool // guarded by the pool's lock
	done    bool // guarded by the pool's lock
	suspect bool // guarded by the pool's lock
	full    bool // guarded by the pool's lock
}

// Pod returns the pod's description as it was at claim time. The caller must not modify its Models.
func (l *Lease) Pod() regions.Pod { return *l.spec }

// occupyLocked takes a slot of b for req and returns the lease. cached is the number of bytes of the prompt that b is
// expected to have cached.
func (p *Pool) occupyLocked(now time.Time, b *backend, req *regions.Request, cached int) *Lease {
	p.wakeLocked(b)
	inFlight := b.load(now)
	b.pod.lastClaim = p.claims
	ticket := b.arrivals.Add(now, b.inFlight, inFlight-b.inFlight, b.ended)
	b.claim()
	p.notifyLoaded()
	l := p.leaseLocked(Lease{backend: b, slots: b.slots, inFlight: inFlight, ahead: b.waiting(now), served: b.served, ended: b.ended, by: sender.Of(req)})
	l.ticket = ticket
	l.order = b.claimed
	l.onlyOwn = b.pod.load(now) == b.inFlight
	l.loads = b.expectLoad(now)
	if req.Class < regions.ClassNormal {
		l.low = p.reserves[b.model.name]
	}
	l.countLow(1)
	l.recordPrompt(now, req)
	if req.Streams {
		l.awaitFirstToken(now, max(0, req.PromptBytes-cached))
	}
	b.step(now, verdict.EventTick, &p.options)
	l.claimedAt = now
	l.size = sizeOf(req)
	l.unseen = max(1, req.PromptBytes-cached)
	var seen int
	if req.Prefix == nil {
		seen, l.unseen = b.unseenBytes(req, &p.seen)
	}
	l.quoteCachedTokens(now, req, seen)
	b.expectPrompt(now, max(l.mostWork, req.PromptBytes))
	return l
}

// leaseBatch is the number of leases allocated together. Leases are never
// reused, so that a double release can be detected.
const leaseBatch = 32

// leaseLocked fills in the fields of l that every lease has, and returns a copy of l in preallocated storage.
func (p *Pool) leaseLocked(l Lease) *Lease {
	l.pool = p
	l.spec = l.backend.pod.spec
	l.fingerprint = l.backend.facts.Fingerprint
	l.incarnation = l.backend.incarnation
	if len(p.leases) == 0 {
		p.leases = make([]Lease, leaseBatch)
	}
	made := &p.leases[0]
	p.leases = p.leases[1:]
	*made = l
	return made
}

// Beside returns another lease on l's pod, even if that pod is full or out of rotation. It is for a request that can
// neither wait nor go to another pod. l may already have been released.
func (l *Lease) Beside(now time.Time, req regions.Request) *Lease {
	p := l.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	p.claims++
	return p.occupyLocked(now, l.backend, &req, 0)
}

// More reserves another slot on the lease's pod, for a request that runs several generations at once. It reports whether a
// slot was free.
func (l *Lease) More(now time.Time) bool {
	p := l.pool
	b := l.backend
	p.mu.Lock()
	defer p.mu.Unlock()
	if l.done || l.slotless {
		return false
	}
	if _, room := b.candidate(now, b.open()); !room {
		b.hold(now, &p.options)
		return false
	}
	if l.low != nil && p.isReservedLocked(now, b, &regions.Request{Model: b.model.name, Class: regions.ClassLow}) {
		return false
	}
	l.more++
	l.countLow(1)
	b.inFlight++
	b.claimed++
	p.notifyLoaded()
	return true
}

// Less releases a slot reserved by [Lease.More].
func (l *Lease) Less() {
	p := l.pool
	b := l.backend
	p.mu.Lock()
	held := l.more > 0 && !l.done
	if held {
		l.more--
		l.countLow(-1)
		b.release()
		p.notifyLoaded()
	}
	p.mu.Unlock()
	if held {
		l.notifyFree()
	}
}

// Done releases the lease and records the outcome. Call it exactly once;
// further calls only increment a metric.
func (l *Lease) Done(now time.Time, out regions.Outcome) {
	p := l.pool
	b := l.backend
	if !l.release(now, out) {
		p.metrics.doubles.Inc()
		return
	}
	p.metrics.ends.Get(labels[regions.End]{b.model.name, out.End}).Inc()
	if l.slotless {
		return
	}
	l.notifyFree()
	if p.options.OnDone != nil {
		p.options.OnDone(now, Result{Pod: l.spec.ID, Model: b.model.name, InFlight: l.inFlight, Ahead: l.ahead, Outcome: out})
	}
}

// release frees the lease's slots. It returns false if they were already freed.
func (l *Lease) release(now time.Time, out regions.Outcome) bool {
	p := l.pool
	b := l.backend
	p.mu.Lock()
	defer p.mu.Unlock()
	if l.done {
		return false
	}
	l.done = true
	if l.incarnation.fingerprint == (regions.Fingerprint{}) {
		l.incarnation = nil
	}
	if l.slotless {
		b.slotless--
	} else {
		for range 1 + l.more {
			l.countLow(-1)
			b.release()
		}
		if l.order > b.lastStarted {
			b.endedUnstarted++
		}
		l.endPrefill()
		b.cache.book.Close(l.entry, int64(out.PromptTokens), int64(out.CachedTokens))
		if l.turn != nil {
			b.model.ledger.End(now, l.turn, &out)
		}
		if l.streaming {
			b.streaming--
			b.fewestStreams.note(b.streaming)
		}
		if l.rank != nil {
			l.rank.inFlight--
		}
		p.notifyLoaded()
		l.recordOutcome(now, out)
	}
	if !b.listed && b.idle() {
		b.pod.sweep()
		p.wakeModelsLocked(b.pod)
		p.sweepLocked()
		p.notify()
	}
	return true
}

// recordOutcome updates the pod's health and statistics. Only completed
// requests enter the latency means, so that a pod that fails quickly does not
// look fast.
func (l *Lease) recordOutcome(now time.Time, out regions.Outcome) {
	b := l.backend
	switch {
	case l.full:
		b.recordRefusal(now, l.by, b.load(now), &l.pool.options)
		out.End = regions.EndNotStarted
	case out.End == regions.EndFailed && l.lost():
		out.End = regions.EndPodLost
	}
	switch out.End {
	case regions.EndServed:
		b.fullUntil = time.Time{}
		b.refusesIdle = false
		b.served++
		b.model.completions++
		b.model.largest.include(l.size)
		l.measure(now, out)
		l.learnRetention(now, out)
		l.recordConnection(now)
		b.step(now, verdict.EventServed, &l.pool.options)
	case regions.EndPodLost, regions.EndPodError, regions.EndTimeout:
		if out.End == regions.EndTimeout && !out.Parts && b.served > l.served {
			break // the pod completed others meanwhile, so this request may just be long
		}
		b.failed++
		if b.probed.Finding == verdict.Unanswered && !b.delivering {
			break // the pod is only paused, and must not be ejected for this request when it resumes
		}
		b.record.Failed(now, l.inFlight, !l.began)
		if l.began || out.SawBytes {
			b.step(now, verdict.EventFailed, &l.pool.options)
		} else {
			b.step(now, verdict.EventRefused, &l.pool.options)
		}
		l.pool.maybeEjectLocked(now, b)
		return
	case regions.EndClientGone, regions.EndNotStarted, regions.EndFailed, regions.EndOverdue:
		// Not attributable to the pod.
	}
	if !l.began {
		b.record.Dropped()
	}
	b.step(now, verdict.EventTick, &l.pool.options)
}

// notifyFree calls OnFree for every model on the lease's pod, since those models share the pod's capacity. The lease's own
// model comes last, so that the models on one engine get freed slots in rotation.
func (l *Lease) notifyFree() {
	models := l.spec.Models
	if len(models) > fewModels {
		var scratch [fewModels]regions.ModelName
		l.pool.mu.Lock()
		names := l.backend.waitingNames(scratch[:0])
		l.pool.mu.Unlock()
		for _, name := range names {
			l.pool.notifyFree(name)
		}
		return
	}
	own := slices.IndexFunc(models, func(m regions.PodModel) bool { return m.Name == l.backend.model.name })
	for i := range models {
		l.pool.notifyFree(models[(own+1+i)%len(models)].Name)
	}
}
