package pool

import (
	"cmp"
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

// Fingerprint returns the fingerprint of the model serving the request, or zero if unknown. A
// fingerprint fetched after the claim is used only if it arrived while the request was running and
// the pod was still in rotation. After that, the pod may have reloaded the model.
func (l *Lease) Fingerprint() regions.Fingerprint {
	if l.fingerprint != (regions.Fingerprint{}) {
		return l.fingerprint
	}
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	if l.incarnation == nil {
		return regions.Fingerprint{}
	}
	return l.incarnation.fingerprint
}

// Began records that the first byte of a streamed response arrived, ttft after the claim. Without
// this call, the pool would notice a slow pod only at [Lease.Done], which is late for long streams.
// Call it at most once, before Done. prompt is the request's size in bytes, as in
// [regions.Outcome].
func (l *Lease) Began(now time.Time, ttft time.Duration, prompt int) {
	p := l.pool
	b := l.backend
	p.mu.Lock()
	first := !l.began && !l.done && !l.slotless && ttft > 0
	if first {
		l.recordFirstToken(now, ttft)
		l.begin(now, regions.MicrosOf(ttft), prompt)
	}
	p.mu.Unlock()
	if first {
		p.notifyFree(b.model.name)
	}
}

// begin records a stream's time to first byte. The model's mean TTFT excludes requests that queued inside the pod.
//
// To compare pods, begin uses only the part of that time that was spent on the request's own uncached prompt bytes,
// relative to the usual time for prompts of that size. Otherwise a pod would look slow because of a cache miss, or because
// it read other prompts first.
func (l *Lease) begin(now time.Time, ttft regions.Micros, prompt int) {
	m := l.backend.model
	o := &l.pool.options
	if l.ahead == 0 && l.typical() {
		m.ttft.Add(now, ttft, o.HalfLife)
	}
	if l.mayMiss() {
		l.recordFirstByte(now, ttft, regions.Whole)
		return
	}
	l.sampleSpeed(now, ttft)
	pace := o.pace(now, m.baseline.ttftFor(cmp.Or(l.uncached, prompt)), l.ownShare(ttft))
	l.recordFirstByte(now, ttft, l.paceDespiteMiss(pace))
}

// recordFirstByte records the latency of a response's first byte, for balancing and for outlier detection. took is that
// latency, and pace is the latency relative to that of similar requests.
func (l *Lease) recordFirstByte(now time.Time, took regions.Micros, pace regions.Permille) {
	l.began = true
	p := l.pool
	b := l.backend
	b.recordStart(now)
	if l.done {
		b.recordOvertaking(l.inFlight, l.ended+1) // the lease's own end does not count
	} else {
		b.recordOvertaking(l.inFlight, l.ended)
	}
	b.model.first.Add(now, took, p.options.HalfLife)
	b.record.Answered(now, pace, l.inFlight)
	if l.showsSpeed() {
		b.plausiblePace = l.plausiblePace(pace)
	} else if b.plausiblePace == slowestPace {
		b.plausiblePace = 0 // an earlier stream's confirmation does not extend to requests that have waited
	}
	b.step(now, verdict.EventAnswered, &p.options)
	if b.outlier.Trial() {
		p.maybeEjectLocked(now, b)
	}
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

// Full records that the pod refused the request because it is full. Call it before [Lease.Done], which then lowers the pod's
// limit to the number of other requests that the pod holds. At first the lower limit applies only to this request's sender.
// It applies to all senders once the pod has recently refused three senders, or all recent senders. The refusal does not
// count against the pod's health.
func (l *Lease) Full() {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	l.full = true
}

// Doubt marks the pod as suspect while a request that ended with
// [regions.EndFailed] is retried elsewhere. Other pods are preferred until
// [Lease.Blame] or [Lease.Trust]. A pod that fails immediately always has free
// slots, and would otherwise attract all new requests.
func (l *Lease) Doubt() { l.setSuspect(true) }

// Trust undoes [Lease.Doubt], if that was called, so that other pods are no longer preferred because of this request's
// failure.
func (l *Lease) Trust() { l.setSuspect(false) }

func (l *Lease) setSuspect(suspect bool) {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	l.setSuspectLocked(suspect)
}

func (l *Lease) setSuspectLocked(suspect bool) {
	switch {
	case suspect && !l.suspect:
		l.backend.pendingRetries++
	case !suspect && l.suspect:
		l.backend.pendingRetries--
	}
	l.suspect = suspect
}

// Blame counts the lease's request, which ended with [regions.EndFailed], as a failure of the pod. Call it once another pod
// has served the same request, which shows that the request was valid.
func (l *Lease) Blame(now time.Time) {
	p := l.pool
	b := l.backend
	p.mu.Lock()
	defer p.mu.Unlock()
	l.setSuspectLocked(false)
	b.failed++
	b.step(now, verdict.EventRefused, &p.options)
	p.maybeEjectLocked(now, b)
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

// measure adds a completed request to the latency means. An outcome without a
// TTFT was not a generation and is ignored.
//
// The service time r excludes queueing inside the pod. With n requests ahead and c slots, a request
// waits about r·n/c, so took = r + r·n/c and r = took·c/(c+n).
func (l *Lease) measure(now time.Time, out regions.Outcome) {
	if out.TTFT <= 0 {
		return
	}
	m := l.backend.model
	o := &l.pool.options
	if !l.began && out.Parts {
		l.begin(now, regions.MicrosOf(out.TTFT), out.Prompt)
	}
	took := int64(regions.MicrosOf(out.Took))
	residence := regions.Micros(took * int64(l.slots) / int64(l.slots+l.ahead))
	pace := o.pace(now, m.baseline.serviceTimeFor(out), residence)
	if !l.began {
		l.recordFirstByte(now, regions.MicrosOf(out.TTFT), pace)
	}
	running := residence
	if b := l.backend; !l.timed {
		sample := l.ticket.Sample(b.ended-1, out.Took)
		sample.Streamed = l.streaming
		running = min(running, regions.MicrosOf(b.recordServed(now, sample, o)))
	}
	if out.Parts {
		m.generating.Add(now, regions.MicrosOf(out.Took-out.TTFT), o.HalfLife)
	} else {
		m.answerBytes.Add(now, int64(out.Answer), o.HalfLife)
		m.baseline.running[promptBucket(out.Prompt)].Add(now, running, o.HalfLife)
	}
	l.measureLoad(now, out, running)
	m.residence.Add(now, residence, o.HalfLife)
	m.service.add(now, residence, m.residence.Value(), m.residence.Samples(now, o.HalfLife))
	l.backend.record.Residence.Add(now, pace, o.HalfLife)
}
