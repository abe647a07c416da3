package pool

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

// Refusal is the reason a request was not assigned a pod.
type Refusal uint8

// Results of [Pool.Claim]. Claimed means success.
const (
	Claimed      Refusal = iota
	UnknownModel         // the model is neither configured nor discovered
	NoPod                // no suitable pod is in rotation
	AllTried             // every suitable pod has already failed this request
	Full                 // the suitable pods have no free slot; queue and try again
	NoPort               // the model has pods, and none has the port for the request; see [Pool.Check]
	PinnedOut            // no pod that holds the request's state takes requests; see [Pool.Check]
	HeldForCache         // the request should pass up a free slot for a pod with its prompt cached; see [core.Query.HeldSince]
)

// String returns the refusal's name in logs and metrics.
func (r Refusal) String() string {
	names := [...]string{"claimed", "unknown-model", "no-pod", "all-tried", "full", "no-port", "pinned-pod-out", "held-for-cache"}
	if int(r) < len(names) {
		return names[r]
	}
	return "unknown"
}

// CountArrival counts a new request for the arrival rate in the model's status, and reports whether its model is known. Call it
// once per request, regardless of retries. Unknown models are not counted.
func (p *Pool) CountArrival(name core.ModelName) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models.byName[name]
	if m != nil {
		m.traffic.arrivals++
	}
	return m != nil
}

// Claim assigns a pod to a request and holds a slot until [Lease.Done]. The lease is nil unless the result is [Claimed].
//
// The pod must have a free slot for the model, counting the known requests of other agents. There are two exceptions: a
// request with NoSlot set needs no slot, and while some pod has room, a request may instead be given a full pod that has its
// prompt cached. For requests of low priority, see [Pool.SetLowShare].
func (p *Pool) Claim(now time.Time, req core.Query) (*Lease, Refusal) {
	lease, refusal := p.claim(now, &req)
	p.events.metrics.claim(req.Model, refusal)
	return lease, refusal
}

func (p *Pool) claim(now time.Time, req *core.Query) (*Lease, Refusal) {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models.byName[req.Model]
	if m == nil {
		return nil, UnknownModel
	}
	p.tickLocked(now)
	m.traffic.senders.Add(now, sender.Of(&req.Request))
	p.reserves.renew(now, &req.Request)
	choice := &p.scratch.choice
	refusal := p.findCandidatesLocked(now, choice, m, req)
	if len(choice.backends) == 0 {
		choice.hold(now, m, req, &p.options)
		choice.awaitContext(now, m, req, &p.options)
		return nil, refusal
	}
	p.claims++
	if req.NoSlot {
		return p.claimSlotlessLocked(choice), Claimed
	}
	withRoom := len(choice.candidates)
	p.addWarmPodsLocked(now, choice, req)
	choice.discountCrowdedCaches(now, req, withRoom)
	p.keepToRoomLocked(now, choice, m, req)
	choice.preferLargeContexts(m, req)
	choice.preferRoomyCaches(m, req)
	longest := p.prompts.describeSharing(now, choice, req)
	i := choice.trialPod(now, req)
	if i < 0 {
		i = m.selector.Select(now, *req, choice.candidates)
	}
	if slices.Contains(choice.awaited, choice.backends[i]) {
		return nil, HeldForCache
	}
	p.prompts.sharedTexts.Add(now, &req.Request, longest)
	reuses := m.prefersConnected(req, &p.options)
	if reuses {
		i = choice.preferConnected(now, m, i, &p.options)
	}
	l := p.occupyChosenLocked(now, choice.backends[i], req, &choice.candidates[i])
	if req.MayExceedLimit {
		l.backend.peers.recordTakeover(l, l.backend.load(now))
	}
	l.slot.reuses = reuses
	return l, Claimed
}

// ClaimSilent claims a free slot on a pod that is avoided only because it sends no output or does not answer its health
// checks. Such a pod may just be busy. ClaimSilent returns nil if there is no such pod.
func (p *Pool) ClaimSilent(now time.Time, req core.Query) *Lease {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models.byName[req.Model]
	if m == nil {
		return nil
	}
	var best *backend
	for b := range p.pods.eachAllowed(m, req.Pods) {
		usable := b.mayBeBusy() && b.fits(&req) && !slices.Contains(req.Tried, b.pod.id) && b.load(now) < b.size.Admits
		usable = usable && !p.reserves.isReserved(now, b, &req, &p.options) && b.hasContextFor(now, &req, &p.options)
		if usable && (best == nil || b.load(now) < best.load(now)) {
			best = b
		}
	}
	if best == nil {
		return nil
	}
	p.claims++
	best.cache.match = prefix.Match{} // the stored match belongs to an earlier request
	return p.occupyLocked(now, best, &req, 0)
}

// occupyChosenLocked takes a slot of b, the chosen backend, for req. c is b's description as a candidate. If b's pod is a
// data-parallel server, it also chooses one of the pod's ranks.
func (p *Pool) occupyChosenLocked(now time.Time, b *backend, req *core.Query, c *balance.Candidate) *Lease {
	if !b.pod.ranks.areNamed(now) {
		return p.occupyLocked(now, b, req, c.Cached)
	}
	r, cached := p.chooseRankLocked(now, b, req, c)
	l := p.occupyLocked(now, b, req, cached)
	l.occupyRank(now, r, req)
	return l
}

// findCandidatesLocked fills choice with the pods that may get req, and with the pods that are full. It returns the refusal
// that applies if there is no candidate. In a large pool it first tries random samples, and examines all pods only if the
// samples contain no pod that has a free slot and is free of suspicion.
func (p *Pool) findCandidatesLocked(now time.Time, choice *podChoice, m *model, req *core.Query) Refusal {
	p.prompts.readHints(now, m, req, &p.pods)
	if m.loading.onDemand && !req.NoSlot {
		return p.examineLoadedLocked(now, choice, m, req)
	}
	for i := 0; i < maxSamples && m.maySample(req); i++ {
		if _, trusted := p.examineLocked(now, choice, req, p.sampleLocked(now, m, req)); trusted {
			return Claimed
		}
	}
	refusal, _ := p.examineLocked(now, choice, req, p.pods.allowed(m, req.Pods))
	return refusal
}

// examineLocked fills choice with the backends in among that may get req, and with those that are full. refusal applies if
// there is no candidate. Pods that have a free slot and are free of suspicion are preferred: if there are any, they are the
// only candidates, and the result trusted is true. Otherwise the candidates are the pods that are suspect, or that have all
// their slots in use but are not known to be full. A pod that is passed over as slow is a candidate only if it would be sooner.
func (p *Pool) examineLocked(now time.Time, choice *podChoice, req *core.Query, among []*backend) (refusal Refusal, trusted bool) {
	refusal = NoPod
	choice.truncate(0)
	choice.full = choice.full[:0]
	choice.slow = choice.slow[:0]
	for _, b := range among {
		open := b.open()
		if open == 0 || !b.fits(req) {
			continue
		}
		if slices.Contains(req.Tried, b.pod.id) {
			refusal = max(refusal, AllTried)
			continue
		}
		c, room := b.candidate(now, open)
		if req.MayExceedLimit && !room {
			room = b.mayTakeOverSlot(now, c.ModelInFlight, open)
		}
		room = room && !p.reserves.isReserved(now, b, req, &p.options) && b.hasContextFor(now, req, &p.options)
		room = room || b.holdsSlotFor(req)
		if fenced := b.fenced() && !Pinned(*req) || b.refuses(now, b.model.traffic.senders.Latest()); (!room || fenced) && !req.NoSlot {
			p.models.want(now, b)
			refusal = Full
			if !fenced && !b.pace.isPassedOver {
				choice.full = append(choice.full, b)
			}
			continue
		}
		if b.pace.isPassedOver && !b.isDueForTrial(now, req) {
			choice.slow = append(choice.slow, b)
			continue
		}
		switch isFree := b.trusted() && c.ModelInFlight < open; {
		case !isFree && trusted:
			choice.full = append(choice.full, b)
			continue
		case isFree && !trusted:
			trusted = true
			choice.full = append(choice.full, choice.backends...)
			choice.truncate(0)
		}
		p.prompts.describeCache(now, b, req, &c)
		choice.add(b, &c)
	}
	choice.addSlowPods(now, req, &p.prompts)
	if !trusted {
		choice.dropStandbys(now)
	}
	return refusal, trusted
}

// holdsSlotFor reports whether req is a later step of a Triton sequence, for which the pod keeps a slot between steps. Such a
// step must pass even if the pod is full, because the pod's other requests may be new sequences that wait for this one to end.
func (b *backend) holdsSlotFor(req *core.Query) bool {
	return b.facts.Sequences && req.State.Kind == core.StateSequence && !req.State.Creates
}

// trialPod returns the index of a candidate that req should test, or -1: a slow pod that is due for a trial, or an idle pod
// that is newly readmitted after an ejection. The latter needs a request that could be retried on another pod. The choice
// bypasses the selector, which would use such a pod only when all others are full, and so greatly delay the pod's recovery.
func (choice *podChoice) trialPod(now time.Time, req *core.Query) int {
	if len(req.Tried) > 0 || len(choice.backends) == 1 {
		return -1
	}
	return slices.IndexFunc(choice.backends, func(b *backend) bool {
		return req.Replayable && b.ejection.state.Trial() && b.requests.inFlight == 0 || b.isDueForTrial(now, req)
	})
}

// claimSlotlessLocked spreads requests that take no slot round-robin over the
// candidates.
func (p *Pool) claimSlotlessLocked(choice *podChoice) *Lease {
	best := slices.MinFunc(choice.backends, func(a, b *backend) int { return cmp.Compare(a.pod.lastSlotless, b.pod.lastSlotless) })
	best.pod.lastSlotless = p.claims
	p.models.wakeBackend(best)
	best.requests.slotless++
	l := p.newLeaseLocked(best)
	l.slot.none = true
	return l
}
