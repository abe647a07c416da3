// Package pool assigns requests to a region's pods, and judges the health and capacity of those pods. It combines the set
// of pods from discovery, the results of health checks, the pods' own metrics and its own counts of requests. [Pool.Claim]
// chooses a pod for a request and returns a [Lease], which holds a slot on that pod until [Lease.Done].
//
// One lock covers all models, because models on the same pod share a GPU. Methods whose names end in Locked need that lock.
// The package has no clock, goroutines or I/O. Callers pass the time, so the simulator can run the same code. Changes that
// depend on time happen in a tick. [Pool.Claim], [Pool.Canaries], [Pool.Models] and [Pool.Tick] each run a tick if 100 ms
// have passed since the last one.
//
// # Terms
//
//   - A backend is one model on one pod. A comment on a backend often calls it "the pod". The engine is the pod's server
//     software. A fingerprint identifies the version and configuration of the model that a pod has loaded.
//   - A slot is a pod's capacity for one request. Each backend's estimator learns the number of slots (see package
//     capacity).
//   - A pod is in rotation while it takes requests. Outlier detection ejects a failing or slow pod from rotation for a
//     time. After a pod returns, slow start gradually raises its open slots, which are those that may be used.
//   - An agent is a gateway process with its own pool. A peer is another agent of the region, which uses the same pods. A
//     pod's load is the requests that it has from all agents. Directors divide clients among regions, by the regions'
//     status.
//   - A candidate is a pod that may get a request. The model's selector (see package balance) picks one of the candidates.
//   - A sender is the party that controls a request, usually an API key. What only one or two senders experience is not
//     evidence about a pod, because their own requests may be the cause.
//   - Gauges are an engine's own metrics of its running requests, its queue and its KV cache.
//   - A proof is the number of requests that a pod is known to run at once.
//   - A stream is a request whose response is sent token by token. It is starting until its first token arrives, and
//     overdue if that takes much longer than the usual time to first token (TTFT).
//   - A pace is a latency as a multiple of the usual latency for requests of that size, so a higher pace is slower.
//   - A pod is silent while it holds requests but sends no output, and stalled once no normal work explains the silence. A
//     model is silent if it seems stalled as a whole. A canary is a request for one token, with which the agent tests a pod
//     or a model.
//   - A model's breaker is open while the model is failing in this region. New requests then go to other regions if
//     possible.
//   - A speed curve gives a model's TTFT by prompt size. The published curve is the one that directors see. The usual curve
//     is the model's normal speed, and a slowdown is a time in which the published curve is much slower than that.
//   - A model's ledger tracks the cache memory that conversations need. Each request of a conversation is a turn (see
//     package conversations).
//   - A router is a pod that passes requests on to workers, and is also called their frontend. A rank is one of the engines
//     of a data-parallel server, with its own batch and cache.
//   - On a pod with many models, an idle backend rests, so that most ticks skip it. All other backends are awake.
//
// # Reading order
//
//  1. pool.go, options.go, models.go, pod.go and timing.go: the pool, and its state for each pod, backend and model.
//  2. claim.go and choice.go: how a request gets a pod. shortlist.go samples large pools. check.go, eligible.go and
//     versions.go say which pods can serve a request.
//  3. lease.go: what the start and end of a response record. beside.go, observed.go and lease_facts.go have further methods
//     of a lease.
//  4. facts.go and peers.go: a pod's load, from its own reports and from peers.
//  5. capacity.go: how many requests a pod gets.
//  6. verdict.go and ejection.go: whether a pod is in rotation, and the tick.
//  7. status.go, busy.go, activity.go, servicetime.go and metrics.go: what the pool reports.
//
// # Where each rule is
//
// The choice of a pod:
//
//   - warm.go: a request waits for a full pod that has its prompt cached. cache.go estimates what each pod has cached.
//   - contexts.go: a conversation without room in the caches moves or waits. cachesize.go supplies the sizes of the caches.
//   - context.go: a long prompt goes to a pod with a larger context size.
//   - loadcost.go: a model is loaded on another server. loaded.go tracks which models each server has in memory.
//   - ranks.go: a rank of a data-parallel server is chosen.
//   - reserve.go: requests of low priority leave slots free for others.
//   - standby.go: a pod that Kubernetes marks unready gets only what the ready pods cannot take.
//   - connected.go: a pod with an open connection wins a tie.
//
// Capacity:
//
//   - refusal.go: a pod that refuses a request as full gets fewer requests.
//   - gaugedoubt.go: late first tokens overrule an engine's gauges; senderbacklog.go does the same for a single sender.
//     undercount.go ignores gauges that count too few running requests.
//   - workers.go: the workers behind a router are counted. engines.go lets models on one engine share its slots.
//   - podsize.go: the size of a pod is computed for autoscalers.
//   - saved.go and copy.go: proofs and knowledge of the caches survive a restart of the agent.
//   - rest.go: the idle models of a pod with many models rest, so that most ticks skip them.
//
// Health:
//
//   - evidence.go: a model is found to be failing in this region. health.go collects the evidence, and breaker.go times the
//     recovery.
//   - stall.go: a pod is found to be silent or stalled. canary.go tests the suspicion, and usual.go estimates a normal wait.
//   - speed.go: the region's TTFT is measured, by which directors find the region slow. atypical.go and seen.go leave out
//     misleading samples.
//   - baseline.go: a pod's latency is compared only with that of similar requests.
package pool

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/caches/conversations"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
)

// Pool is one agent's view of its region's pods. It is safe for concurrent use.
type Pool struct {
	options Options
	metrics *metrics
	changed chan struct{} // capacity 1
	loaded  chan struct{} // capacity 1

	lowShare atomic.Int64 // in permille; see SetLowShare

	mu             sync.Mutex // guards the fields below, including all pods and models
	pods           map[regions.PodID]*pod
	holders        map[prefix.Holder]*pod // the pods by the hash of their ID, which the prefix index and ledgers use
	crowded        []*pod                 // the pods with so many models that the idle ones rest
	leaving        []*pod                 // removed pods with requests in flight
	models         map[regions.ModelName]*model
	sorted         []*model                     // the models in order of name; set to nil on a change, never modified
	awake          []*model                     // the models that the next tick visits
	removed        map[regions.ModelName]*model // unregistered models that may still have requests in flight
	reserves       map[regions.ModelName]*reserve
	saved          savedProofs // restored proofs for pods and models that are not discovered yet
	peers          []*peer
	claims         uint64
	turns          uint64  // the number of turns that this agent has added to the ledgers
	leases         []Lease // preallocated leases that have not been handed out yet
	ticked         time.Time
	compared       time.Time
	tickedAll      time.Time // when a tick last visited the resting models
	rng            *rand.Rand
	sharedTexts    prefix.SharedTexts
	seen           seenTables
	shortlist      []*backend          // scratch space: the backends to examine for a request
	hints          prefix.Hints        // scratch space: the pods that may have a request's prompt cached
	choice         podChoice           // scratch space for Claim
	rankCandidates []balance.Candidate // scratch space for Claim
	paces          []regions.Permille  // scratch space for compareLocked
	residences     []regions.Permille  // scratch space for compareLocked
}

// New returns a pool without pods.
func New(o Options) *Pool {
	if o.Selector == nil {
		o.Selector = func(regions.ModelName) balance.Selector { return balance.CacheAware{} }
	}
	p := &Pool{
		options:  o,
		metrics:  newMetrics(o.Registry),
		changed:  make(chan struct{}, 1),
		loaded:   make(chan struct{}, 1),
		pods:     map[regions.PodID]*pod{},
		models:   map[regions.ModelName]*model{},
		removed:  map[regions.ModelName]*model{},
		reserves: map[regions.ModelName]*reserve{},
		rng:      rand.New(rand.NewPCG(o.Seed, 0)),
	}
	for _, name := range o.Models {
		p.modelLocked(name)
	}
	return p
}

// Changed returns a channel that signals when a pod is added or removed, or
// changes state or slots. Signals are coalesced and meant for a single
// receiver.
func (p *Pool) Changed() <-chan struct{} { return p.changed }

// SetPods replaces the pod set. A new pod, or a known ID at a new address, gets no requests until [Pool.SetState] or
// [Pool.SetChecks] marks it ready. Terminating and removed pods drain until their leases end. A model stays known after its
// last pod is removed, so that its requests spill over rather than fail.
func (p *Pool) SetPods(now time.Time, pods []regions.Pod) {
	defer p.notifyAllFree() // after the unlock
	p.mu.Lock()
	defer p.mu.Unlock()
	changed := false
	old := p.pods
	p.pods = make(map[regions.PodID]*pod, len(pods))
	p.holders = make(map[prefix.Holder]*pod, len(pods))
	for _, spec := range pods {
		if p.pods[spec.ID] != nil {
			continue // duplicate ID, which discovery rejects; keep the first
		}
		known := old[spec.ID]
		if known != nil && known.spec.SameServer(&spec) {
			delete(old, spec.ID)
		} else {
			known = p.restoreOrCreateLocked(spec)
		}
		p.pods[spec.ID] = known
		p.holders[prefix.HolderOf(string(spec.ID))] = known
		changed = known.update(now, spec, &p.options, p.modelLocked) || changed
	}
	for _, gone := range old {
		gone.unlist()
		p.leaving = append(p.leaving, gone)
		changed = true
	}
	p.applySavedLocked(now)
	p.crowded = nil
	for _, current := range p.pods {
		current.sweep()
		if current.isCrowded() {
			p.crowded = append(p.crowded, current)
		}
	}
	p.sweepLocked()
	for _, m := range p.models {
		changed = p.readmitExcessLocked(now, m) || changed
		m.noteReady()
		p.wakeModelLocked(m)
	}
	p.settleLocked(now, false)
	if changed {
		p.notify()
	}
}

// restoreOrCreateLocked reuses a removed pod that matches spec, so that its
// in-flight requests still count, or else creates a pod.
func (p *Pool) restoreOrCreateLocked(spec regions.Pod) *pod {
	for i, left := range p.leaving {
		if left.spec.ID == spec.ID && left.spec.SameServer(&spec) {
			p.leaving = append(p.leaving[:i], p.leaving[i+1:]...)
			return left
		}
	}
	return &pod{draw: p.rng.Uint32(), byModel: map[regions.ModelName]*backend{}}
}

// sweepLocked deletes removed pods that have finished draining.
func (p *Pool) sweepLocked() {
	p.leaving = slices.DeleteFunc(p.leaving, func(left *pod) bool { return !left.sweep() })
}

// modelLocked returns the state of the named model, and registers the model if it is not known.
func (p *Pool) modelLocked(name regions.ModelName) *model {
	m := p.models[name]
	if m == nil {
		m = p.removed[name]
		if m == nil {
			m = &model{name: name, hash: conversations.NameOf(name), selector: p.options.Selector(name)}
			p.reserves[name] = &reserve{}
		}
		delete(p.removed, name)
		p.models[name] = m
		p.sorted = nil
		p.wakeModelLocked(m)
	}
	return m
}

// SetSuspect sets whether a pod is suspected of having failed. A suspect pod
// gets requests only when no other pod has a free slot.
func (p *Pool) SetSuspect(id regions.PodID, name regions.ModelName, suspect bool) {
	p.mu.Lock()
	if b := p.backendLocked(id, name); b != nil {
		b.suspect = suspect
	}
	p.mu.Unlock()
	if !suspect {
		p.notifyFree(name)
	}
}

// Tick advances slow start, ends expired ejections, drops peers that have stopped reporting, and wakes queued requests
// through [Options.OnFree]. Call it about every 100 ms, unless the queues are polled. Claim, Canaries and Models do the same
// updates, but wake no request.
func (p *Pool) Tick(now time.Time) {
	p.mu.Lock()
	p.tickLocked(now)
	p.mu.Unlock()
	p.notifyAllFree()
}

// notifyFree calls [Options.OnFree], so that the named model's queued requests try again for a slot. The caller must not
// hold the lock.
func (p *Pool) notifyFree(name regions.ModelName) {
	if p.options.OnFree != nil {
		p.options.OnFree(name)
	}
}

// notifyAllFree calls [Options.OnFree] for every model, so that all queued requests try again for a slot. The caller must
// not hold the lock.
func (p *Pool) notifyAllFree() {
	if p.options.OnFree == nil {
		return
	}
	p.mu.Lock()
	models := p.sortedModelsLocked() // the order keeps simulations deterministic
	p.mu.Unlock()
	for _, m := range models {
		p.options.OnFree(m.name)
	}
}

// notifyAwakeFree calls OnFree for the awake models, which are the only ones that may have requests waiting (see rest.go).
func (p *Pool) notifyAwakeFree() {
	p.mu.Lock()
	names := make([]regions.ModelName, len(p.awake))
	for i, m := range p.awake {
		names[i] = m.name
	}
	p.mu.Unlock()
	slices.Sort(names)
	for _, name := range names {
		p.notifyFree(name)
	}
}

// sortedModelsLocked returns the models in order of their names. The result must not be modified.
func (p *Pool) sortedModelsLocked() []*model {
	if p.sorted == nil {
		p.sorted = slices.SortedFunc(maps.Values(p.models), func(a, b *model) int { return cmp.Compare(a.name, b.name) })
	}
	return p.sorted
}

// notify signals the channel of [Pool.Changed] without blocking, so that the caller publishes a new status.
func (p *Pool) notify() { wakeup.Notify(p.changed) }
