package pool

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/regions/caches/conversations"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

// Pool is one agent's view of its region's pods. It is safe for concurrent use.
type Pool struct {
	options Options
	metrics *metrics
	changed chan struct{} // capacity 1
	loaded  chan struct{} // capacity 1

	reserves reserves

	mu          sync.Mutex // guards the fields below, including all pods and models
	pods        map[core.PodID]*pod
	holders     map[prefix.Holder]*pod // the pods by the hash of their ID, which the prefix index and ledgers use
	crowded     []*pod                 // the pods with many models, whose idle backends rest
	leaving     []*pod                 // removed pods with requests in flight
	models      map[core.ModelName]*model
	sorted      []*model                  // the models in order of name; set to nil on a change, never modified
	awake       []*model                  // the models that the next tick visits
	removed     map[core.ModelName]*model // unregistered models that may still have requests in flight
	saved       savedProofs               // restored proofs for pods and models that are not discovered yet
	peers       []*peer
	claims      uint64
	turns       uint64  // the number of turns that this agent has added to the ledgers
	leases      []Lease // preallocated leases that have not been handed out yet
	ticks       ticks
	rng         *rand.Rand
	sharedTexts prefix.SharedTexts
	seen        seenTables
	scratch     scratch
}

// scratch holds buffers that a pool reuses to avoid allocations. Their contents mean nothing once the lock is released.
type scratch struct {
	shortlist      []*backend   // the backends to examine for a request
	hints          prefix.Hints // the pods that may have a request's prompt cached
	choice         podChoice
	rankCandidates []balance.Candidate
	paces          []float64 // of the pods that comparePacesLocked compares
}

// New returns a pool without pods.
func New(o Options) *Pool {
	if o.Selector == nil {
		o.Selector = func(core.ModelName) balance.Selector { return balance.CacheAware{} }
	}
	p := &Pool{
		options:  o,
		metrics:  newMetrics(o.Registry),
		changed:  make(chan struct{}, 1),
		loaded:   make(chan struct{}, 1),
		pods:     map[core.PodID]*pod{},
		models:   map[core.ModelName]*model{},
		removed:  map[core.ModelName]*model{},
		reserves: reserves{byModel: map[core.ModelName]*reserve{}},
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

// notify signals the channel of [Pool.Changed] without blocking, so that the caller publishes a new status.
func (p *Pool) notify() { wakeup.Notify(p.changed) }

// SetPods replaces the pod set. A new pod, or a known ID at a new address, gets no requests until [Pool.SetChecks]
// marks it ready. Terminating and removed pods drain until their leases end. A model stays known after its last pod is
// removed, so that its requests spill over rather than fail.
func (p *Pool) SetPods(now time.Time, pods []core.Pod) {
	defer p.notifyAllFree() // after the unlock
	p.mu.Lock()
	defer p.mu.Unlock()
	changed := false
	old := p.pods
	p.pods = make(map[core.PodID]*pod, len(pods))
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
func (p *Pool) restoreOrCreateLocked(spec core.Pod) *pod {
	for i, left := range p.leaving {
		if left.spec.ID == spec.ID && left.spec.SameServer(&spec) {
			p.leaving = append(p.leaving[:i], p.leaving[i+1:]...)
			return left
		}
	}
	return &pod{draw: p.rng.Uint32(), byModel: map[core.ModelName]*backend{}}
}

// sweepLocked deletes removed pods that have finished draining.
func (p *Pool) sweepLocked() {
	p.leaving = slices.DeleteFunc(p.leaving, func(left *pod) bool { return !left.sweep() })
}

// backendLocked returns the backend for a currently discovered pod and model,
// or nil.
func (p *Pool) backendLocked(id core.PodID, name core.ModelName) *backend {
	current := p.pods[id]
	if current == nil {
		return nil
	}
	if b := current.backend(name); b != nil && b.discovery.listed {
		return b
	}
	return nil
}

// modelLocked returns the state of the named model, and registers the model if it is not known.
func (p *Pool) modelLocked(name core.ModelName) *model {
	m := p.models[name]
	if m == nil {
		m = p.removed[name]
		if m == nil {
			m = &model{name: name, selector: p.options.Selector(name), ledger: ledger{model: conversations.NameOf(name)}}
			p.reserves.byModel[name] = &reserve{}
		}
		delete(p.removed, name)
		p.models[name] = m
		p.sorted = nil
		p.wakeModelLocked(m)
	}
	return m
}

// AddModel registers a model, so that it is known even without pods, and sets its selector.
func (p *Pool) AddModel(name core.ModelName, selector balance.Selector) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.modelLocked(name).selector = selector
	p.notify()
}

// RemoveModel unregisters a model, unless a current pod still lists it. Requests in flight finish
// normally.
func (p *Pool) RemoveModel(name core.ModelName) {
	p.mu.Lock()
	if m := p.models[name]; m != nil && !slices.ContainsFunc(m.backends, func(b *backend) bool { return b.discovery.listed }) {
		delete(p.models, name)
		p.removed[name] = m
		p.sorted = nil
		p.awake = slices.DeleteFunc(p.awake, func(other *model) bool { return other == m })
		m.awake = false
		p.notify()
	}
	for gone, m := range p.removed {
		if len(m.backends) == 0 {
			delete(p.removed, gone)
			delete(p.reserves.byModel, gone)
		}
	}
	p.mu.Unlock()
	p.notifyFree(name)
}

// sortedModelsLocked returns the models in order of their names. The result must not be modified.
func (p *Pool) sortedModelsLocked() []*model {
	if p.sorted == nil {
		p.sorted = slices.SortedFunc(maps.Values(p.models), func(a, b *model) int { return cmp.Compare(a.name, b.name) })
	}
	return p.sorted
}

const (
	// TickEvery is the minimum interval between ticks. Slow start needs no finer resolution.
	TickEvery = 100 * time.Millisecond

	// maxTick is the most time that one tick adds to a pod's silence. A longer gap between ticks means that this process
	// was paused, and so could not have read the pod's output.
	maxTick = 500 * time.Millisecond
)

// ticks records when the periodic parts of a tick last ran.
type ticks struct {
	last       time.Time
	compared   time.Time // when a tick last compared the pods' latencies
	visitedAll time.Time // when a tick last visited the resting models
}

// begin records a tick at now. It returns the time that the tick accounts for, whether the tick compares the pods'
// latencies, and whether it also visits the resting models.
func (t *ticks) begin(now time.Time) (passed time.Duration, compare, all bool) {
	passed = min(now.Sub(t.last), maxTick)
	t.last = now
	if compare = now.Sub(t.compared) >= compareEvery; compare {
		t.compared = now
	}
	if all = compare && now.Sub(t.visitedAll) >= restingEvery; all {
		t.visitedAll = now
	}
	return passed, compare, all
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

// tickLocked runs a tick, unless the last one was less than TickEvery ago. A tick expires peers and ejections, advances slow
// start, looks for stalls and compares the pods' latencies.
func (p *Pool) tickLocked(now time.Time) {
	if now.Sub(p.ticks.last) < TickEvery {
		return
	}
	passed, compare, all := p.ticks.begin(now)
	p.forgetLocked(func(x *peer) bool { return now.Sub(x.at) >= goneAfter })
	changed := false
	p.settleLocked(now, all)
	for _, m := range p.dueLocked(all) {
		if compare {
			m.refreshSlots(now, &p.options)
		}
		for _, b := range m.backends {
			old := b.state()
			b.sampleOutput(now)
			if b.ejection.state.Pod() != core.PodReady { // time changes nothing for a ready pod
				b.stepOutlier(now, verdict.EventTick, &p.options)
			}
			changed = changed || b.state() != old
		}
		changed = m.divideWorkers(now, &p.options) || changed
		p.tickHealthLocked(now, m, passed)
		m.noteBusy(now)
		if compare {
			changed = p.comparePacesLocked(now, m) || changed
			m.sampleLateStreams(now)
			m.speed.update(now)
		}
	}
	p.listAwakeLocked(p.dueLocked(all))
	if changed {
		p.notify()
	}
}

// notifyFree calls [Options.OnFree], so that the named model's queued requests try again for a slot. The caller must not
// hold the lock.
func (p *Pool) notifyFree(name core.ModelName) {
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

// notifyAwakeFree calls OnFree for the awake models, which are the only ones that may have requests waiting (see groups.go).
func (p *Pool) notifyAwakeFree() {
	p.mu.Lock()
	names := make([]core.ModelName, len(p.awake))
	for i, m := range p.awake {
		names[i] = m.name
	}
	p.mu.Unlock()
	slices.Sort(names)
	for _, name := range names {
		p.notifyFree(name)
	}
}
