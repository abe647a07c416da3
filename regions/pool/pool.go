// Package pool assigns requests to a region's pods and ejects outliers. It
// combines the pod set from discovery, health from probes and its own in-flight
// counts. One lock covers all models, because models on the same pod share a
// GPU.
//
// The package has no clock, goroutines or I/O. Callers pass the time, so the
// simulator can run the same code.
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
	"github.com/rhumb-lb/rhumb/internal/routing/conversations"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/balance"
	"github.com/rhumb-lb/rhumb/regions/internal/caches/kvcache"
	"github.com/rhumb-lb/rhumb/regions/internal/caches/sharedtext"
)

// Pool is one agent's view of its region's pods. It is safe for concurrent use.
type Pool struct {
	options Options
	metrics *metrics
	changed chan struct{} // capacity 1
	loaded  chan struct{} // capacity 1

	lowShare atomic.Int64 // see SetLowShare

	mu             sync.Mutex // guards the fields below, including all pods and models
	pods           map[regions.PodID]*pod
	holders        map[kvcache.Holder]*pod // pods by the ID that prefix hints use
	crowded        []*pod                  // the pods with more than fewModels
	leaving        []*pod                  // removed pods with requests in flight
	models         map[regions.ModelName]*model
	sorted         []*model                     // the models by name; nil after a change. It is never modified
	awake          []*model                     // the models that the next tick visits
	removed        map[regions.ModelName]*model // no longer known, but may have requests in flight
	reserves       map[regions.ModelName]*reserve
	saved          savedProofs // the proofs of pods and models that have yet to be discovered
	peers          []*peer
	claims         uint64
	turns          uint64  // that the ledgers have been given
	leases         []Lease // preallocated and unused
	ticked         time.Time
	compared       time.Time
	tickedAll      time.Time // when a tick last visited the resting models
	rng            *rand.Rand
	sharedTexts    sharedtext.Table
	seen           seenTables
	shortlist      []*backend          // scratch space: the pods to examine for a request
	hints          kvcache.Hints       // scratch space: where to look for its prompt
	choice         podChoice           // scratch space for Claim
	rankCandidates []balance.Candidate // scratch space for Claim
	paces          []regions.Permille  // scratch space for compareLocked
	residences     []regions.Permille  // scratch space for compareLocked
}

// New makes a pool without pods.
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

// SetPods replaces the pod set. A new pod, or a known ID at a new address, gets
// no requests until [Pool.SetState] marks it ready. Terminating and removed
// pods drain until their leases end. A model stays known after its last pod is
// removed, so that its requests spill over rather than fail.
func (p *Pool) SetPods(now time.Time, pods []regions.Pod) {
	defer p.notifyAllFree() // after the unlock
	p.mu.Lock()
	defer p.mu.Unlock()
	changed := false
	old := p.pods
	p.pods = make(map[regions.PodID]*pod, len(pods))
	p.holders = make(map[kvcache.Holder]*pod, len(pods))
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
		p.holders[kvcache.HolderOf(string(spec.ID))] = known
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

// modelLocked returns a model's pool, creating it if needed.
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

// Tick advances slow start, ends expired ejections, drops silent peers and
// wakes queued requests. Call it about every 100 ms. Claim does the same
// updates, but is not called while all requests are queued.
func (p *Pool) Tick(now time.Time) {
	p.mu.Lock()
	p.tickLocked(now)
	p.mu.Unlock()
	p.notifyAllFree()
}

// notifyFree calls OnFree for a model. The caller must not hold the lock.
func (p *Pool) notifyFree(name regions.ModelName) {
	if p.options.OnFree != nil {
		p.options.OnFree(name)
	}
}

// notifyAllFree calls OnFree for every model.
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

// notifyAwakeFree calls OnFree for the models that may have requests waiting.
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

// notify signals the Changed channel without blocking.
func (p *Pool) notify() { wakeup.Notify(p.changed) }
