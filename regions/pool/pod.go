package pool

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/caches/cachesize"
	"github.com/rhumb-lb/rhumb/regions/caches/conversations"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
	"github.com/rhumb-lb/rhumb/regions/pool/capacity"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

// pod is a discovered server, or a removed one that still has requests in
// flight.
type pod struct {
	id           regions.PodID // copy of spec.ID
	lastClaim    uint64
	backends     []*backend
	byModel      map[regions.ModelName]*backend
	draw         uint32
	holder       prefix.Holder // the hash of id, by which the prefix index and ledgers know the pod
	lastSlotless uint64
	spec         *regions.Pod // replaced, never modified
	engine       string       // the kind of server; empty until it is known
	small        bool         // the engine runs few requests at once; see engine.Engine.Small
	memory       podMemory
	ranks        *ranks // nil unless the pod is a data-parallel server

	engines          map[regions.ModelName]*engineGroup
	awake            []*engineGroup     // the engine groups that are not resting; see rest.go
	restingRoom      regions.MilliSlots // the total capacity of the resting engine groups
	restingDelivered time.Time          // when a resting backend last had output
}

// backend is the state of one model on one pod. Claim scans every backend of a
// model, so the fields it reads come first for cache locality.
type backend struct {
	pod *pod
	// listed is true while discovery lists this model on this pod. An unlisted
	// backend is kept until its last request ends.
	listed      bool
	terminating bool           // as reported by discovery
	unready     bool           // as reported by discovery; see standby.go
	suspect     bool           // the pod may have failed, so others are preferred; set by SetSuspect
	resting     bool           // the backend is idle, and most ticks skip it; see rest.go
	delivering  bool           // as of the last tick, the pod has output although its checks fail
	probed      verdict.Checks // the latest health checks, set by SetChecks
	slots       int            // the number of slots, whether stated or estimated, ignoring slow start
	size        capacity.Size
	group       *engineGroup
	ports       [regions.OpenAI + 1]bool // by frontend, whether the pod has a port for it
	workers     *workers                 // nil unless the pod is a router
	refused     []refused                // by sender, the latest requests that the pod refused as full
	pace        regions.Permille         // how much slower than the other pods it serves, for balancing; zero until known
	inFlight    int
	prefill     int // uncached prompt bytes of the starting streams
	peerLoads   []peerLoad
	passing     passingPlace
	reported    report
	outlier     verdict.OutlierState // the state of ejection and slow start, derived from request results

	model          *model
	pendingRetries int              // failed requests being retried on another pod
	why            string           // reason for the last ejection
	plausiblePace  regions.Permille // the highest pace that may eject the pod as slow; see Lease.plausiblePace
	loaded         bool             // a request sent now would find the model in memory; see loaded.go
	slow           bool             // the last ejection was for latency
	configured     int              // slots from discovery; 0 if unset
	source         regions.SlotsSource
	facts          regions.Facts
	incarnation    *incarnation
	versions       []int64 // the loaded versions of a Triton model; nil if unknown
	context        int64   // the most tokens that a request may have; 0 if the pod does not say

	wanted time.Time // when a request last found the backend full

	rampsByWeight  bool // slow start lowers only the backend's weight, not its limit
	estimator      capacity.Estimator
	provenFor      regions.Fingerprint // the version of the model to which the proof applies
	arrivals       capacity.Arrivals
	refusesIdle    bool      // the pod last refused a request while it held none, and has served none since
	fullUntil      time.Time // the pod gets no requests until then, because it refused one as full
	doubt          gaugeDoubt
	fewestStreams  fewestStreams
	senderBacklog  senderBacklog
	overduePassed  time.Time // when a stream last started ahead of overdue ones, which speaks against a queue
	gauged         time.Time // when the engine last reported its queue
	starting       []*Lease  // streams that await their first token
	lastStarted    uint64    // Lease.order of the newest stream that has had its first token
	endedUnstarted int       // requests that were claimed after the newest started stream, and have ended since
	streaming      int       // running streams that have had their first token

	wentDown time.Time // when the checks last found the server down
	outages  uint32    // how often health checks have taken the pod out of rotation
	cache    cache
	stall    stall
	failures failures
	blamed   time.Time // when the pod last failed a request that another pod then served

	slotless int // requests in flight that take no slot
	claimed  uint64
	ended    uint64
	served   uint64
	failed   uint64
	record   balance.Record

	claimedWhenAsked uint64 // the value of claimed when Pool.InUse last returned this model
}

// incarnation is a period in which a backend stays in rotation with the same
// loaded model. Leases point to it, so that a lease can read the model's
// fingerprint even if it was fetched after the lease was claimed.
type incarnation struct{ fingerprint regions.Fingerprint }

// model is the pool's state for one model: its backends, and the statistics that they share.
type model struct {
	name        regions.ModelName
	selector    balance.Selector
	backends    []*backend     // sorted by pod ID
	versions    map[int64]bool // the versions that any backend has
	awake       bool           // the next tick visits the model, which is in Pool.awake
	hasRouters  bool           // one of the backends is or was a router with workers
	hasReady    bool           // a pod that is not marked unready is in rotation, and has not stalled
	connected   connected
	senders     sender.Recent
	parallel    int       // the most requests that a pod has been seen to run at once
	lastBusy    time.Time // when a tick last found a pod at work; see Pool.LastBusy
	arrivals    uint64
	completions uint64
	largest     requestSize // the largest prompt and output limit of any completed request
	residence   balance.Mean[regions.Micros]
	service     steadyService
	ttft        balance.Mean[regions.Micros] // streamed responses only
	first       balance.Mean[regions.Micros] // time to first byte of all responses
	promptTTFT  balance.Mean[regions.Micros] // time to first token without queueing in the pod
	promptBytes balance.Mean[int64]          // mean uncached prompt bytes of the streams in promptTTFT
	generating  balance.Mean[regions.Micros] // time from the first token of a stream to its end
	answerBytes balance.Mean[int64]          // mean size of the responses that are not streamed
	baseline    baseline
	retention   prefix.Retention // how long the pods' caches keep prompts, over all pods
	speed       speed
	seen        seenBlocks // where prompts were sent; zero until a prompt is recorded
	health      health
	guess       int // guessed maximum slots for pods or workers with no configured or reported value
	found       int // the slots of the pod or worker that was last found full; 0 if none recently
	foundAt     time.Time
	plateau     int              // the running requests at which a pod last stayed despite a queue; 0 if none
	median      regions.Permille // the median of the pods' paces when they were last compared
	compared    int              // the number of pods whose paces were last compared
	held        time.Time        // when a request last found no pod with room
	loading     loading
	fullSince   time.Time // when the pool became full; zero while a slot is free

	hash           conversations.Name // the hash of name, by which peers know the model
	ledger         conversations.Ledger
	ledgerPods     []conversations.Pod // the pods that were last passed to the ledger
	ledgerUpdated  time.Time
	countsContexts bool // conversations are tracked: the operator's setting allows it, and a pod may cache prompts
	cacheSizes     []*cachesize.Estimate

	contextsDiffer bool // the backends do not all have the same context size

	podSlots, podConfigured regions.MilliSlots // last result of Pool.PodSize
	shownSize               regions.MilliSlots // the mean size of the pods that were last seen to be full
}

// open returns the number of usable slots, occupied or not. It is zero exactly
// when the backend is out of rotation.
func (b *backend) open() int {
	if !b.state().Takes() {
		return 0
	}
	return b.outlier.Open(b.slots)
}

// admits returns the load at which the backend gets no more requests. open is its number of open slots. During slow start, a
// pod with a known limit is held to its open slots. A pod without such a limit is not, unless it is being tested after an
// ejection.
func (b *backend) admits(open int) int {
	hasLimit := !b.rampsByWeight && b.size.Admits < capacity.Unlimited
	isLimited := hasLimit || b.outlier.Trial()
	if isSlowed := open < b.slots && isLimited; isSlowed || open == 0 {
		return open
	}
	return b.size.Admits
}

// weight returns the backend's weight for balancing, which slow start lowers in proportion to open, its number of open slots.
func (b *backend) weight(open int) regions.MilliSlots {
	whole := regions.Slots(b.size.Weight)
	if open == b.slots {
		return whole
	}
	return max(1, whole*regions.MilliSlots(open)/regions.MilliSlots(b.slots))
}

// idleBatcherWeight multiplies the weight of an idle Triton pod. A small idle pod then wins over a large busy pod, which
// would first have to finish its current batch.
const idleBatcherWeight = 4

// candidate describes the backend for a selector, and reports whether the backend has room for another request. open is its
// number of open slots.
func (b *backend) candidate(now time.Time, open int) (c balance.Candidate, room bool) {
	c = balance.Candidate{
		Pod: b.pod.id, LastClaim: b.pod.lastClaim, Draw: b.pod.draw,
		ModelInFlight: b.load(now) + b.unreportedByPeers(now), ModelSlots: b.weight(open), Pace: b.pace, Record: &b.record,
	}
	c.InFlight = c.ModelInFlight
	c.Slots = c.ModelSlots
	c.Prefill = b.backlog(now)
	admits := b.admits(open)
	others := b.pod.restingRoom - b.group.room
	for _, g := range b.pod.awake {
		for _, other := range g.awake {
			if other != b {
				c.Prefill += other.backlog(now)
			}
		}
		if g != b.group {
			leader := g.leader()
			c.InFlight += leader.load(now) + leader.unreportedByPeers(now)
			others += leader.room()
		}
	}
	c.Slots += others
	if isIdleBatcher := b.facts.Batch > 0 && c.InFlight == 0; isIdleBatcher && open == b.slots && b.pace <= regions.Whole {
		c.ModelSlots *= idleBatcherWeight
	}
	isBelowLimit := c.ModelInFlight < admits
	isBelowShare := b.size.Shared && open == b.slots && b.ownLoad()*(1+len(b.peerLoads)) < admits
	room = isBelowLimit || isBelowShare
	return c, room && !now.Before(b.fullUntil)
}

// load returns the number of requests that all agents have on the pod, for all its models.
func (p *pod) load(now time.Time) (sum int) {
	for _, g := range p.awake {
		sum += g.leader().load(now)
	}
	return sum
}

// trusted reports whether the pod is free of suspicion: it is not marked as suspect, no request that it failed is being
// retried, it passes its health checks, and it does not stand by. Other pods get requests only when no trusted pod has a
// free slot.
func (b *backend) trusted() bool {
	return !b.suspect && b.pendingRetries == 0 && b.probed.Pass() && !b.standsBy()
}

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

// update syncs the pod's backends with spec and reports whether anything changed. Backends that are missing from spec get no
// new requests, and are kept until their last request ends.
func (p *pod) update(now time.Time, spec regions.Pod, o *Options, find func(regions.ModelName) *model) bool {
	changed := p.spec != nil && (p.spec.Terminating != spec.Terminating || p.spec.Unready != spec.Unready)
	spec.Models = slices.Clone(spec.Models)
	p.spec = &spec
	p.id = spec.ID
	p.holder = prefix.HolderOf(string(spec.ID))
	kept := make(map[regions.ModelName]bool, len(spec.Models))
	for _, m := range spec.Models {
		kept[m.Name] = true
	}
	for _, b := range p.backends {
		b.terminating, b.unready = spec.Terminating, spec.Unready
		if b.listed && !kept[b.model.name] {
			b.listed = false
			changed = true
		}
	}
	for _, m := range spec.Models {
		b := p.backend(m.Name)
		of := find(m.Name)
		if b == nil {
			b = &backend{pod: p, group: new(engineGroup), model: of, terminating: spec.Terminating, unready: spec.Unready}
			p.backends = append(p.backends, b)
			p.byModel[m.Name] = b
			b.model.addBackend(b)
		}
		if !b.listed {
			// Discard state from before the backend was unlisted.
			b.listed = true
			b.probed = verdict.Checks{}
			b.suspect = false
			b.outlier = verdict.OutlierState{}
			b.pace = 0
			changed = true
			b.facts = regions.Facts{}
			b.incarnation = new(incarnation)
			b.reported = report{}
			b.peerLoads = nil
			b.workers = nil
			b.emptyCache(now)
			b.forgetLimits()
			b.record.Forget()
		}
		before := b.slots
		b.configured = m.Slots
		b.updateSlots(now, o)
		changed = changed || b.slots != before
	}
	for _, b := range p.backends {
		// A pod without an OpenAI port is assumed to have the KServe HTTP port.
		b.ports = [...]bool{regions.HTTP: spec.HTTP.IsValid() || !spec.OpenAI.IsValid(), regions.GRPC: spec.GRPC.IsValid(), regions.OpenAI: spec.OpenAI.IsValid()}
	}
	p.linkEngines()
	return changed
}

// unlist marks all of the pod's backends as removed by discovery.
func (p *pod) unlist() {
	for _, b := range p.backends {
		b.listed = false
	}
	p.wakeAll()
}

// backend returns the pod's backend for a model, even if discovery no longer lists it, or nil if there is none.
func (p *pod) backend(name regions.ModelName) *backend { return p.byModel[name] }

// sweep deletes the idle backends that discovery no longer lists, and reports whether any backend remains.
func (p *pod) sweep() bool {
	before := len(p.backends)
	p.backends = slices.DeleteFunc(p.backends, func(b *backend) bool {
		ended := !b.listed && b.idle()
		if ended {
			delete(p.byModel, b.model.name)
			b.group = &engineGroup{members: []*backend{b}, awake: []*backend{b}} // leases may outlive their backend
			b.model.backends = slices.DeleteFunc(b.model.backends, func(other *backend) bool { return other == b })
		}
		return ended
	})
	if len(p.backends) < before {
		p.linkEngines()
	}
	return len(p.backends) > 0
}

// addBackend inserts b in order of pod ID.
func (m *model) addBackend(b *backend) {
	i, _ := slices.BinarySearchFunc(m.backends, b, func(x, y *backend) int {
		return cmp.Compare(x.pod.id, y.pod.id)
	})
	m.backends = slices.Insert(m.backends, i, b)
}
