package pool

import (
	"math"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool/capacity"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

// requests counts this agent's requests on a backend.
type requests struct {
	inFlight int // the slots that are taken
	slotless int // requests in flight that take no slot

	claimed, ended uint64 // the slots that were ever taken and freed
	served, failed uint64

	claimedWhenAsked uint64 // the value of claimed when wereUsed last returned true
}

// claim takes one slot.
func (r *requests) claim() {
	r.inFlight++
	r.claimed++
}

// release frees one slot.
func (r *requests) release() {
	r.inFlight--
	r.ended++
}

// idle reports whether there are no requests.
func (r *requests) idle() bool { return r.inFlight == 0 && r.slotless == 0 }

// wereUsed reports whether any slot has been in use since the previous call.
func (r *requests) wereUsed() bool {
	used := r.inFlight > 0 || r.claimed != r.claimedWhenAsked
	r.claimedWhenAsked = r.claimed
	return used
}

// traffic describes the requests for a model as a whole.
type traffic struct {
	senders               sender.Recent
	arrivals, completions uint64
	held                  time.Time // when a request last found no pod with room
	heldSince             time.Time // when requests began to wait in the gateway without a break
	lastBusy              time.Time // when a tick last found a pod at work; see Pool.LastBusy
}

// recentSenders returns the number of senders in the last evidenceFor, up to one more than [sender.Few].
func (t *traffic) recentSenders(now time.Time) int { return t.senders.Since(now.Add(-evidenceFor)) }

// hold records that a request has found no pod with room, and reports true, at most once in [capacity.HoldEvery]. A queue
// retries whenever a request ends, which can be far more often.
func (t *traffic) hold(now time.Time) bool {
	if now.Sub(t.held) < capacity.HoldEvery {
		return false
	}
	if !t.isHeld(now) {
		t.heldSince = now
	}
	t.held = now
	return true
}

// isHeld reports whether requests are waiting in the gateway.
func (t *traffic) isHeld(now time.Time) bool { return now.Sub(t.held) < 2*TickEvery }

// heldFor returns how long requests have been waiting in the gateway without a break.
func (t *traffic) heldFor(now time.Time) time.Duration {
	if !t.isHeld(now) {
		return 0
	}
	return now.Sub(t.heldSince)
}

// arrival describes a pod at the time when a request took one of its slots.
type arrival struct {
	at            time.Time
	order         uint64 // the request's position among the backend's claims
	slots         int    // the backend's slots
	inFlight      int    // the backend's load without this request
	ahead         int    // the pod's reported queue length
	served, ended uint64 // the backend's counts of served and of ended requests
	ticket        capacity.Ticket
	onlyOwn       bool // the pod held no request of another agent or model
	loads         bool // the pod had to load the model for this request
}

// arrive takes a slot for a new request, and describes the pod as that request finds it.
func (b *backend) arrive(now time.Time) arrival {
	r := &b.requests
	a := arrival{at: now, slots: b.size.Slots, inFlight: b.load(now), ahead: b.facts.load.queued(now), served: r.served, ended: r.ended}
	a.ticket = b.size.arrivals.Add(now, r.inFlight, a.inFlight-r.inFlight, r.ended)
	r.claim()
	b.ejection.record.Claimed()
	a.order = r.claimed
	a.onlyOwn = b.pod.groups.load(now) == r.inFlight
	a.loads = b.expectLoad(now)
	if !a.loads {
		b.recordUse(now)
	}
	return a
}

// serviceTime returns took, the request's duration, without its queueing inside the pod. With n requests ahead, c slots
// and a service time r, a request waits about r·n/c, so took = r + r·n/c and r = took·c/(c+n).
func (a *arrival) serviceTime(took time.Duration) core.Micros {
	return core.Micros(int64(core.MicrosOf(took)) * int64(a.slots) / int64(a.slots+a.ahead))
}

// load estimates the model's requests on the pod from all agents. It is the sum of the local and
// peer counts, or the pod's self-reported load if that is higher. The self-reported load is
// adjusted for local requests that started or finished after the report, so that a burst between
// two reports does not all go to one pod.
func (b *backend) load(now time.Time) int {
	peers := b.peers.inFlight(now)
	known := b.requests.inFlight + peers
	if len(b.group.members) > 1 { // saves a call for each pod that a claim examines
		known += b.sharedLoad(now)
	}
	if !b.facts.load.isFresh(now) {
		return known
	}
	return max(known, b.facts.load.adjusted(b.ownLoad(), peers, b.open()))
}

// expectedLoad is like load, but includes the requests that peers have probably added since their reports.
func (b *backend) expectedLoad(now time.Time) int {
	return b.load(now) + b.peers.unreported(now, b.requests.inFlight)
}

// IsOnlyRequest reports whether the lease's request is the only one that its pod is known to hold. If such a pod refuses the
// request as full, its load cannot be the cause.
func (l *Lease) IsOnlyRequest(now time.Time) bool {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	return l.backend.load(now) <= 1
}

// Activity returns the number of requests that the region's agents have on a pod, and the longest time for which any of its
// models has delivered no output. The caller may postpone the health check of a pod that is evidently working.
func (p *Pool) Activity(now time.Time, id core.PodID) (requests int, silence time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	current := p.pods.byID[id]
	if current == nil {
		return 0, math.MaxInt64
	}
	for _, b := range current.backends {
		requests += b.requests.inFlight + b.requests.slotless + b.peers.inFlight(now)
		silence = max(silence, now.Sub(b.stall.delivered))
	}
	return requests, silence
}

// ModelsInUse returns the models for which this agent has had requests on the pod id since the previous call for that pod. On a
// pod with many models, the caller refreshes the fingerprints of those models more often than the others.
func (p *Pool) ModelsInUse(id core.PodID) (names []core.ModelName) {
	p.mu.Lock()
	defer p.mu.Unlock()
	current := p.pods.byID[id]
	if current == nil {
		return nil
	}
	for _, b := range current.backends {
		if b.requests.wereUsed() {
			names = append(names, b.model.name)
		}
	}
	return names
}

// LastBusy returns the latest time at which a pod that req may use was working on other requests, and so could be expected
// to free a slot. The caller counts the limit on req's wait in the queue from that time. The result is now if such a pod is
// working. If none of the model's pods is working, it is when one last was. If only pods that req cannot use are working, it
// is the zero time.
func (p *Pool) LastBusy(now time.Time, req core.Query) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models.byName[req.Model]
	if m == nil {
		return time.Time{}
	}
	for b := range p.pods.eachAllowed(m, req.Pods) {
		if b.fits(&req) && !slices.Contains(req.Tried, b.pod.id) && b.isBusy(now) {
			return now
		}
	}
	if m.isBusy(now) {
		return time.Time{}
	}
	return m.traffic.lastBusy
}

func (m *model) noteBusy(now time.Time) {
	if m.isBusy(now) {
		m.traffic.lastBusy = now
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
	if now.Sub(b.pod.groups.restingDelivered) < suspectSilence {
		return true
	}
	for other := range b.pod.groups.eachAwake {
		justDelivered := other.stall.progress.isMarked() || now.Sub(other.stall.delivered) < suspectSilence
		holdsWork := other.load(now) > 0 && !other.isOverdue()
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
	isAtEstimate := b.size.isEstimated() && b.load(now) >= b.size.Admits
	isHeldBack := isAtEstimate || b.mustLoad()
	isUsable := b.open() > 0 || b.mayBeBusy()
	if !isHeldBack || !isUsable || !b.checks.latest.Pass() {
		return false
	}
	for other := range b.pod.groups.eachAwake {
		if st := &other.stall; other.requests.inFlight > 0 && st.isSilent() && !st.failing && !st.missedCanary() {
			return true
		}
	}
	return false
}

// SlotInterval estimates the time from one freed slot to the next while all of the named model's slots are in use. It
// returns zero if that is unknown. Multiplied by the length of a queue, the result gives the wait in that queue.
func (p *Pool) SlotInterval(name core.ModelName) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models.byName[name]
	if m == nil {
		return 0
	}
	slots := 0
	for _, b := range m.backends {
		slots += b.open()
	}
	return m.latency.serviceTime() / time.Duration(max(1, slots))
}

// Occupancy returns the number of requests that all agents have on the named model's pods in rotation, the number of those
// pods, and the model's mean service time, which is 0 if it is unknown. The caller uses these to judge whether another
// region would serve a request sooner.
func (p *Pool) Occupancy(now time.Time, name core.ModelName) (requests, pods int, service time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models.byName[name]
	if m == nil {
		return 0, 0, 0
	}
	for _, b := range m.backends {
		if b.offered(now) > 0 {
			requests += b.load(now) - b.sharedLoad(now)
			pods += b.workers.scale(1)
		}
	}
	return requests, pods, m.latency.steady.value.Duration()
}
