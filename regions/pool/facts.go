package pool

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// A load report, from a pod or from a peer, has full weight for freshFor. That spans four of a peer's periodic reports; at
// 10% packet loss, all four are lost about once in two hours. The weight of a peer's report then falls linearly to zero at
// goneAfter, when the peer and its requests are presumed dead. The decline is gradual because a hard cutoff would release
// all of the peer's slots at once.
const (
	freshFor  = 2 * time.Second
	goneAfter = 3 * time.Second
)

// facts holds a pod's latest report on a model.
type facts struct {
	load        report
	incarnation *incarnation
	core.Facts
}

// identify records the fingerprint in a new report, before that report replaces f.Facts. It reports whether the pod has
// replaced a known version or configuration of the model, which begins a new incarnation.
func (f *facts) identify(next core.Fingerprint) (isReplaced bool) {
	isReplaced = f.Fingerprint != next && f.incarnation.fingerprint != (core.Fingerprint{})
	if isReplaced {
		f.reincarnate()
	}
	f.incarnation.fingerprint = next
	return isReplaced
}

// reincarnate begins a new incarnation, whose fingerprint is not known yet.
func (f *facts) reincarnate() { f.incarnation = new(incarnation) }

// countsTokens reports whether the engine has a counter of generated tokens, and the latest reading of that counter is current.
func (f *facts) countsTokens(now time.Time) bool {
	return f.Generated > 0 && now.Sub(f.At) < counterLasts
}

// incarnation is a period in which a backend stays in rotation with the same
// loaded model. Leases point to it, so that a lease can read the model's
// fingerprint even if it was fetched after the lease was claimed.
type incarnation struct{ fingerprint core.Fingerprint }

// report is the load that a pod has reported about itself, with the agents' own counts at the time of that report.
type report struct {
	at      time.Time
	load    int // the waiting and running requests together
	waiting int
	own     int // this agent's requests on the pod at that time
	peers   int // the peers' requests on the pod at that time
}

func (r *report) isFresh(now time.Time) bool { return !r.at.IsZero() && now.Sub(r.at) <= freshFor }

// queued returns the pod's reported queue length, or zero if the report is not fresh.
func (r *report) queued(now time.Time) int {
	if !r.isFresh(now) {
		return 0
	}
	return r.waiting
}

// adjusted returns the reported load, corrected for the requests that have started or ended since the report. own and peers
// are the agents' present counts, and open is the pod's number of open slots.
func (r *report) adjusted(own, peers, open int) int {
	load := r.load + own - r.own
	if load >= open { // slots that peers have freed must not lie idle until the next report
		load -= max(0, r.peers-peers)
	}
	return load
}

// SetFacts replaces what the pool knows about the named model on the pod id by f, the pod's latest configuration and gauges.
// Unknown pods and models are ignored.
//
// Configured and reported slots are both maximums. The pod's queue and KV cache utilization can lower its slots further;
// see [capacity.Estimator].
func (p *Pool) SetFacts(now time.Time, id core.PodID, name core.ModelName, f core.Facts) {
	p.mu.Lock()
	b := p.pods.backend(id, name)
	if b == nil {
		p.mu.Unlock()
		return
	}
	f = b.withoutUndercount(now, b.workers.ownLoad(f))
	hasWork := f.Active > 0 || f.Waiting > 0 || f.Generated != b.facts.Generated
	isResized := f.Slots != b.facts.Slots || f.Batch != b.facts.Batch
	if countsInSum := hasWork && b.group.leader() == b; countsInSum || isResized {
		p.models.wakeBackend(b)
	}
	changed := b.facts.Fingerprint != f.Fingerprint
	if b.facts.identify(f.Fingerprint) {
		b.cache.empty(now)
		b.forgetLimits()
	}
	b.checkProof(f.Fingerprint)
	given, source := b.given(now, &p.options)
	fresh := f.At.After(b.facts.At)
	if fresh && f.Generated > b.facts.Generated && b.facts.Generated > 0 && !b.rest.resting {
		b.stall.progress.Mark() // for responses that are not streamed, the counter is the only sign of output
	}
	engine := b.sharedEngine()
	b.facts.Facts = f
	if b.sharedEngine() != engine {
		p.models.relink(now, b, engine)
	}
	if f.At.After(b.facts.load.at) && (f.Active >= 0 || f.Waiting >= 0) {
		waiting := max(0, f.Waiting)
		b.facts.load = report{at: f.At, load: max(0, f.Active) + waiting, waiting: waiting, own: b.ownLoad(), peers: b.peers.inFlight(now)}
	}
	// Signal a change only if the pod's maximum slots or their source changed. The current limit
	// below that maximum moves with every report, and the next periodic status publishes it soon
	// enough.
	if g, from := b.given(now, &p.options); g != given || from != source {
		changed = true
	}
	if fresh {
		b.applyCacheFacts(now, &f)
		b.applyGauges(now, f, &p.options)
	}
	b.updateSlots(now, &p.options)
	if changed {
		p.events.statusChanged()
	}
	p.mu.Unlock()
	p.notifyFree(name)
}

// Facts returns what the lease's pod has last reported about the model. configured is the number of slots that the operator
// has set, or 0 if none is set.
func (l *Lease) Facts() (reported core.Facts, configured int) {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	return l.backend.facts.Facts, max(0, l.backend.discovery.slots)
}

// leaseFingerprint identifies the model that a lease's pod had loaded at claim time, even if that is learned later.
type leaseFingerprint struct {
	atClaim     core.Fingerprint
	incarnation *incarnation // nil if the lease was released before the fingerprint was known
}

// release stops following an incarnation whose fingerprint is still unknown.
func (f *leaseFingerprint) release() {
	if f.incarnation.fingerprint == (core.Fingerprint{}) {
		f.incarnation = nil
	}
}

// Fingerprint returns the fingerprint of the model serving the request, or zero if unknown. A
// fingerprint fetched after the claim is used only if it arrived while the request was running and
// the pod was still in rotation. After that, the pod may have reloaded the model.
func (l *Lease) Fingerprint() core.Fingerprint {
	f := &l.fingerprint
	if f.atClaim != (core.Fingerprint{}) {
		return f.atClaim
	}
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	if f.incarnation == nil {
		return core.Fingerprint{}
	}
	return f.incarnation.fingerprint
}
