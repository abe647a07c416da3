package pool

import (
	"math"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// claim counts a request that takes a slot.
func (b *backend) claim() {
	b.inFlight++
	b.claimed++
	b.record.Claimed()
}

// release frees one slot.
func (b *backend) release() {
	b.inFlight--
	b.ended++
}

// idle reports whether the backend has no requests.
func (b *backend) idle() bool { return b.inFlight == 0 && b.slotless == 0 }

// load estimates the model's requests on the pod from all agents. It is the sum of the local and
// peer counts, or the pod's self-reported load if that is higher. The self-reported load is
// adjusted for local requests that started or finished after the report, so that a burst between
// two reports does not all go to one pod.
func (b *backend) load(now time.Time) int {
	peers := b.reportedByPeers(now)
	known := b.inFlight + peers + b.sharedLoad(now)
	if b.reported.at.IsZero() || now.Sub(b.reported.at) > freshFor {
		return known
	}
	reported := b.reported.load + b.ownLoad() - b.reported.own
	if reported >= b.open() { // slots that peers have freed must not lie idle until the next report
		reported -= max(0, b.reported.peers-peers)
	}
	return max(known, reported)
}

// load returns the number of requests that all agents have on the pod, for all its models.
func (p *pod) load(now time.Time) (sum int) {
	for _, g := range p.awake {
		sum += g.leader().load(now)
	}
	return sum
}

// Alone reports whether the lease's request is the only one that its pod is known to hold. If such a pod refuses the request
// as full, its load cannot be the cause.
func (l *Lease) Alone(now time.Time) bool {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	return l.backend.load(now) <= 1
}

// Activity returns the number of requests that the region's agents have on a pod, and the longest time for which any of its
// models has delivered no output. The caller may postpone the health check of a pod that is evidently working.
func (p *Pool) Activity(now time.Time, id regions.PodID) (requests int, silence time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	current := p.pods[id]
	if current == nil {
		return 0, math.MaxInt64
	}
	for _, b := range current.backends {
		requests += b.inFlight + b.slotless + b.reportedByPeers(now)
		silence = max(silence, now.Sub(b.stall.delivered))
	}
	return requests, silence
}

// InUse returns the models for which this agent has had requests on the pod id since the previous call for that pod. On a
// pod with many models, the caller refreshes the fingerprints of those models more often than the others.
func (p *Pool) InUse(id regions.PodID) (names []regions.ModelName) {
	p.mu.Lock()
	defer p.mu.Unlock()
	current := p.pods[id]
	if current == nil {
		return nil
	}
	for _, b := range current.backends {
		if b.inFlight > 0 || b.claimed != b.claimedWhenAsked {
			names = append(names, b.model.name)
			b.claimedWhenAsked = b.claimed
		}
	}
	return names
}

// LastBusy returns the latest time at which a pod that req may use was working on other requests, and so could be expected
// to free a slot. The caller counts the limit on req's wait in the queue from that time. The result is now if such a pod is
// working. If none of the model's pods is working, it is when one last was. If only pods that req cannot use are working, it
// is the zero time.
func (p *Pool) LastBusy(now time.Time, req regions.Request) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models[req.Model]
	if m == nil {
		return time.Time{}
	}
	for b := range p.eachAllowedLocked(m, req.Pods) {
		if b.fits(&req) && !slices.Contains(req.Tried, b.pod.id) && b.isBusy(now) {
			return now
		}
	}
	if m.isBusy(now) {
		return time.Time{}
	}
	return m.lastBusy
}

func (m *model) noteBusy(now time.Time) {
	if m.isBusy(now) {
		m.lastBusy = now
	}
}

func (m *model) isBusy(now time.Time) bool {
	return slices.ContainsFunc(m.backends, func(b *backend) bool { return b.isBusy(now) })
}

// isBusy reports whether the pod is in rotation and has work, for any model, on which it does not seem to have stalled. A
// response that is not streamed shows no progress until it ends, so a silent pod counts as busy until its output is overdue.
func (b *backend) isBusy(now time.Time) bool {
	if b.mayRunLongCall(now) {
		return true
	}
	if b.open() == 0 || b.stall.stalled || b.model.health.breaker.open {
		return false
	}
	if now.Sub(b.pod.restingDelivered) < suspectSilence {
		return true
	}
	for other := range b.pod.eachAwake {
		justDelivered := other.stall.progress.marked.Load() || now.Sub(other.stall.delivered) < suspectSilence
		holdsWork := other.load(now) > 0 && !other.overdue()
		if justDelivered || holdsWork {
			return true
		}
	}
	return false
}

// mayRunLongCall reports whether a silent pod may just be running one long request. That is assumed if no canary has shown
// the pod to be stalled, and the gateway holds requests back only by its own choice: the pod is at an estimated limit, or
// must load the model first. Those requests should go on waiting, as they would inside the pod if clients used it directly.
func (b *backend) mayRunLongCall(now time.Time) bool {
	isAtEstimate := b.source == regions.SlotsLearned && b.load(now) >= b.size.Admits
	isHeldBack := isAtEstimate || b.mustLoad()
	isUsable := b.open() > 0 || b.mayBeBusy()
	if !isHeldBack || !isUsable || !b.probed.Pass() {
		return false
	}
	for other := range b.pod.eachAwake {
		if st := &other.stall; other.inFlight > 0 && st.isSilent() && !st.failing && !st.timedOut.After(st.lastOutput) {
			return true
		}
	}
	return false
}

// SlotInterval estimates the time from one freed slot to the next while all of the named model's slots are in use. It
// returns zero if that is unknown. Multiplied by the length of a queue, the result gives the wait in that queue.
func (p *Pool) SlotInterval(name regions.ModelName) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models[name]
	if m == nil {
		return 0
	}
	slots := 0
	for _, b := range m.backends {
		slots += b.open()
	}
	return m.residence.Value().Duration() / time.Duration(max(1, slots))
}

// Occupancy returns the number of requests that all agents have on the named model's pods in rotation, the number of those
// pods, and the model's mean service time, which is 0 if it is unknown. The caller uses these to judge whether another
// region would serve a request sooner.
func (p *Pool) Occupancy(now time.Time, name regions.ModelName) (requests, pods int, service time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models[name]
	if m == nil {
		return 0, 0, 0
	}
	for _, b := range m.backends {
		if b.offered(now) > 0 {
			requests += b.load(now) - b.sharedLoad(now)
			pods += b.workers.scale(1)
		}
	}
	return requests, pods, m.service.value.Duration()
}
