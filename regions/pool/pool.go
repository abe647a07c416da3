package pool

import (
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/caches/conversations"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

// Pool is one agent's view of its region's pods. It is safe for concurrent use.
type Pool struct {
	options  Options
	events   events
	reserves reserves

	mu      sync.Mutex // guards the fields below, including all pods and models
	pods    podSet
	models  modelSet
	prompts promptIndex
	saved   savedProofs // restored proofs for pods and models that are not discovered yet
	peers   []*peer
	claims  uint64
	turns   uint64  // the number of turns that this agent has added to the ledgers
	leases  []Lease // preallocated leases that have not been handed out yet
	ticks   ticks
	rng     *rand.Rand
	scratch scratch
}

// scratch holds buffers that a pool reuses to avoid allocations. Their contents mean nothing once the lock is released.
type scratch struct {
	choice         podChoice
	rankCandidates []balance.Candidate
	paces          [workKinds][]rankedPace // of the pods that comparePacesLocked compares
}

// New returns a pool without pods.
func New(o Options) *Pool {
	if o.Selector == nil {
		o.Selector = func(core.ModelName) balance.Selector { return balance.CacheAware{} }
	}
	p := &Pool{
		options:  o,
		events:   newEvents(&o),
		pods:     podSet{byID: map[core.PodID]*pod{}},
		models:   modelSet{byName: map[core.ModelName]*model{}, removed: map[core.ModelName]*model{}},
		prompts:  promptIndex{index: o.Prefixes},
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
func (p *Pool) Changed() <-chan struct{} { return p.events.changed }

// SetPods replaces the pod set. A new pod, or a known ID at a new address, gets no requests until [Pool.SetChecks]
// marks it ready. Terminating and removed pods drain until their leases end. A model stays known after its last pod is
// removed, so that its requests spill over rather than fail.
func (p *Pool) SetPods(now time.Time, pods []core.Pod) {
	defer p.notifyAllFree() // after the unlock
	p.mu.Lock()
	defer p.mu.Unlock()
	changed := false
	old := p.pods.byID
	p.pods.byID = make(map[core.PodID]*pod, len(pods))
	p.pods.byHolder = make(map[prefix.Holder]*pod, len(pods))
	for _, spec := range pods {
		if p.pods.byID[spec.ID] != nil {
			continue // duplicate ID, which discovery rejects; keep the first
		}
		known := old[spec.ID]
		if known != nil && known.spec.SameServer(&spec) {
			delete(old, spec.ID)
		} else {
			known = p.restoreOrCreateLocked(spec)
		}
		p.pods.byID[spec.ID] = known
		p.pods.byHolder[prefix.HolderOf(string(spec.ID))] = known
		changed = known.update(now, spec, &p.options, p.modelLocked) || changed
	}
	for _, gone := range old {
		gone.unlist()
		p.pods.leaving = append(p.pods.leaving, gone)
		changed = true
	}
	p.applySavedLocked(now)
	p.pods.crowded = nil
	for _, current := range p.pods.byID {
		current.sweep()
		if current.isCrowded() {
			p.pods.crowded = append(p.pods.crowded, current)
		}
	}
	p.pods.sweep()
	for _, m := range p.models.byName {
		changed = m.readmitExcess(now, &p.options) || changed
		m.noteReady()
		p.models.wake(m)
	}
	p.pods.settle(now, false)
	if changed {
		p.events.statusChanged()
	}
}

// restoreOrCreateLocked reuses a removed pod that matches spec, so that its
// in-flight requests still count, or else creates a pod.
func (p *Pool) restoreOrCreateLocked(spec core.Pod) *pod {
	for i, left := range p.pods.leaving {
		if left.spec.ID == spec.ID && left.spec.SameServer(&spec) {
			p.pods.leaving = append(p.pods.leaving[:i], p.pods.leaving[i+1:]...)
			return left
		}
	}
	return &pod{draw: p.rng.Uint32(), byModel: map[core.ModelName]*backend{}}
}

// modelLocked returns the state of the named model, and registers the model if it is not known.
func (p *Pool) modelLocked(name core.ModelName) *model {
	m := p.models.byName[name]
	if m == nil {
		m = p.models.removed[name]
		if m == nil {
			m = &model{name: name, selector: p.options.Selector(name), ledger: ledger{model: conversations.NameOf(name)}}
			p.reserves.byModel[name] = &reserve{}
		}
		delete(p.models.removed, name)
		p.models.byName[name] = m
		p.models.sorted = nil
		p.models.wake(m)
	}
	return m
}

// AddModel registers a model, so that it is known even without pods, and sets its selector.
func (p *Pool) AddModel(name core.ModelName, selector balance.Selector) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.modelLocked(name).selector = selector
	p.events.statusChanged()
}

// RemoveModel unregisters a model, unless a current pod still lists it. Requests in flight finish
// normally.
func (p *Pool) RemoveModel(name core.ModelName) {
	p.mu.Lock()
	if m := p.models.byName[name]; m != nil && !slices.ContainsFunc(m.backends, func(b *backend) bool { return b.discovery.listed }) {
		delete(p.models.byName, name)
		p.models.removed[name] = m
		p.models.sorted = nil
		p.models.awake = slices.DeleteFunc(p.models.awake, func(other *model) bool { return other == m })
		m.awake = false
		p.events.statusChanged()
	}
	for gone, m := range p.models.removed {
		if len(m.backends) == 0 {
			delete(p.models.removed, gone)
			delete(p.reserves.byModel, gone)
		}
	}
	p.mu.Unlock()
	p.notifyFree(name)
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
	p.pods.settle(now, all)
	for _, m := range p.models.due(all) {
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
		m.tickHealth(now, passed, &p.events)
		m.noteBusy(now)
		if compare {
			changed = p.comparePacesLocked(now, m) || changed
			m.sampleLateStreams(now)
			m.speed.update(now)
		}
	}
	p.models.listAwake(p.models.due(all))
	if changed {
		p.events.statusChanged()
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
	models := p.models.inOrder() // the order keeps simulations deterministic
	p.mu.Unlock()
	for _, m := range models {
		p.options.OnFree(m.name)
	}
}

// notifyAwakeFree calls OnFree for the awake models, which are the only ones that may have requests waiting (see groups.go).
func (p *Pool) notifyAwakeFree() {
	p.mu.Lock()
	names := make([]core.ModelName, len(p.models.awake))
	for i, m := range p.models.awake {
		names[i] = m.name
	}
	p.mu.Unlock()
	slices.Sort(names)
	for _, name := range names {
		p.notifyFree(name)
	}
}
