package pool

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// A load report has full weight for freshFor. That spans four of a peer agent's periodic reports;
// at 10% packet loss, all four are lost about once in two hours. The weight of a peer's report then
// falls linearly to zero at goneAfter, when the peer and its requests are presumed dead. The
// decline is gradual because a hard cutoff would release all of the peer's slots at once.
const (
	freshFor  = 2 * time.Second
	goneAfter = 3 * time.Second
)

// reportWeight returns the weight of a peer's report of the given age.
func reportWeight(age time.Duration) regions.Permille {
	switch {
	case age <= freshFor:
		return regions.Whole
	case age >= goneAfter:
		return 0
	default:
		return regions.Permille((goneAfter - age) * time.Duration(regions.Whole) / (goneAfter - freshFor))
	}
}

// report is a pod's self-reported load, with this agent's counters at that
// time.
type report struct {
	at      time.Time
	load    int // waiting and active
	waiting int
	own     int // requests of this agent
	peers   int // requests of the other agents
}

// Learn replaces the facts for a model on a pod. Unknown pods and models are
// ignored.
//
// Configured and reported slots are both maximums. The pod's queue and KV cache utilization can
// lower its slots further; see [capacity.Estimator].
func (p *Pool) Learn(now time.Time, id regions.PodID, name regions.ModelName, f regions.Facts) {
	p.mu.Lock()
	s := p.backendLocked(id, name)
	if s == nil {
		p.mu.Unlock()
		return
	}
	f = s.workers.ownLoad(f)
	hasWork := f.Active > 0 || f.Waiting > 0 || f.Generated != s.facts.Generated
	isResized := f.Slots != s.facts.Slots || f.Batch != s.facts.Batch
	if countsInSum := hasWork && s.group.leader() == s; countsInSum || isResized {
		p.wakeLocked(s)
	}
	changed := s.facts.Fingerprint != f.Fingerprint
	if changed && s.incarnation.fingerprint != (regions.Fingerprint{}) {
		s.incarnation = new(incarnation)
		s.cache.emptied = now
		s.forgetLimits()
	}
	s.incarnation.fingerprint = f.Fingerprint
	s.checkProof(f.Fingerprint)
	given, source := s.given(now, &p.options)
	fresh := f.At.After(s.facts.At)
	if fresh && f.Generated > s.facts.Generated && s.facts.Generated > 0 && !s.resting {
		s.stall.progress.Mark() // responses that are not streamed show no tokens
	}
	engine := s.sharedEngine()
	s.facts = f
	if s.sharedEngine() != engine {
		p.relinkLocked(now, s, engine)
	}
	if f.At.After(s.reported.at) && (f.Active >= 0 || f.Waiting >= 0) {
		waiting := max(0, f.Waiting)
		s.reported = report{at: f.At, load: max(0, f.Active) + waiting, waiting: waiting, own: s.ownLoad(), peers: s.reportedByPeers(now)}
	}
	// Signal a change only if the pod's maximum slots or their source changed. The current limit
	// below that maximum moves with every report, and the next periodic status publishes it soon
	// enough.
	if g, from := s.given(now, &p.options); g != given || from != source {
		changed = true
	}
	if fresh {
		s.applyGauges(now, f, &p.options)
	}
	s.updateSlots(now, &p.options)
	if changed {
		p.notify()
	}
	p.mu.Unlock()
	p.notifyFree(name)
}

// backendLocked returns the backend for a currently discovered pod and model,
// or nil.
func (p *Pool) backendLocked(id regions.PodID, name regions.ModelName) *backend {
	current := p.pods[id]
	if current == nil {
		return nil
	}
	if s := current.backend(name); s != nil && s.listed {
		return s
	}
	return nil
}

// load estimates the model's requests on the pod from all agents. It is the sum of the local and
// peer counts, or the pod's self-reported load if that is higher. The self-reported load is
// adjusted for local requests that started or finished after the report, so that a burst between
// two reports does not all go to one pod.
func (s *backend) load(now time.Time) int {
	peers := s.reportedByPeers(now)
	known := s.inFlight + peers + s.sharedLoad(now)
	if s.reported.at.IsZero() || now.Sub(s.reported.at) > freshFor {
		return known
	}
	reported := s.reported.load + s.ownLoad() - s.reported.own
	if reported >= s.open() { // slots that peers have freed must not lie idle until the next report
		reported -= max(0, s.reported.peers-peers)
	}
	return max(known, reported)
}

// waiting returns the pod's reported queue length, or zero without a recent
// report.
func (s *backend) waiting(now time.Time) int {
	if s.reported.at.IsZero() || now.Sub(s.reported.at) > freshFor {
		return 0
	}
	return s.reported.waiting
}
