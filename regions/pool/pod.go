package pool

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/caches/cachesize"
	"github.com/rhumb-lb/rhumb/regions/caches/conversations"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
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

// SetEngines records the name of each pod's engine; see [regions.Request.Engine]. A pod for which engines has no name keeps
// the name that was recorded earlier. Call it after [Pool.SetPods].
func (p *Pool) SetEngines(engines map[regions.PodID]string) {
	p.mu.Lock()
	for _, pod := range p.pods {
		if name := engines[pod.id]; name != "" && name != pod.engine {
			pod.setEngine(p.ticked, name, &p.options)
		}
		for _, b := range pod.backends {
			b.model.loading.onDemand = b.model.loading.onDemand || pod.memory.onDemand
		}
	}
	p.mu.Unlock()
	p.notifyAllFree()
}

func (p *pod) setEngine(now time.Time, name string, o *Options) {
	e := engine.Named(name)
	p.engine = name
	p.small = e.Small
	p.memory = podMemory{onDemand: e.Small && e.LoadsOnDemand}
	for _, b := range p.backends {
		b.updateSlots(now, o)
	}
}
