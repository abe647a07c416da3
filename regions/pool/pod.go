package pool

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
)

// pod is a discovered server, or a removed one that still has requests in flight.
type pod struct {
	id           core.PodID    // copy of spec.ID
	holder       prefix.Holder // the hash of id, by which the prefix index and ledgers know the pod
	spec         *podSpec      // replaced, never modified
	draw         uint32        // a random number that breaks ties between pods
	lastClaim    uint64        // the value of Pool.claims when the pod last got a request that takes a slot
	lastSlotless uint64        // the same, for requests that take no slot
	engine       string        // the kind of server; empty until it is known
	small        bool          // the engine runs few requests at once; see engine.Engine.Small

	backends []*backend
	byModel  map[core.ModelName]*backend
	groups   engineGroups // groups.go
	memory   podMemory    // loading.go
	ranks    *ranks       // ranks.go; nil unless the pod is a data-parallel server
}

// backend is the state of one model on one pod. Each part is declared, with its rules, in the file that its comment names.
// Claim scans every backend of a model, so the parts that it reads most come first for cache locality.
type backend struct {
	pod   *pod
	model *model

	discovery discovery     // pod.go: what discovery says about the backend
	offer     offer         // eligible.go: which requests it can serve
	context   sharedContext // contexts.go: the context that its running requests share, if any
	checks    checks        // checks.go: its health checks
	requests  requests      // load.go: this agent's requests
	streams   streams       // streams.go: those of the requests that are streams
	peers     peerLoads     // peers.go: the other agents' requests
	group     *engineGroup  // groups.go: the backends that share its engine's slots
	rest      rest          // groups.go: whether ticks skip it
	workers   *workers      // workers.go: nil unless the pod is a router
	loaded    bool          // loading.go: a request that is sent now would find the model in memory
	refusals  refusals      // refusal.go: the requests that the pod has refused as full
	facts     facts         // facts.go: what the pod reports about itself
	ejection  ejection      // ejection.go: outlier detection and slow start
	demands   demands       // work.go: what its requests ask of it
	pace      pace          // pace.go: whether it is slow
	size      sizing        // sizing.go: how many requests it gets
	stall     stall         // stall.go: whether it makes progress
	failures  failures      // health.go: its failures, as evidence about the model
	cache     cache         // cache.go: its prefix cache
}

// model is the pool's state for one model: its backends, and the parts that they share.
type model struct {
	name       core.ModelName
	selector   balance.Selector
	backends   []*backend // sorted by pod ID
	awake      bool       // groups.go: the next tick visits the model, which is in Pool.awake
	hasReady   bool       // checks.go: a pod that is not marked unready is in rotation, and has not stalled
	hasRouters bool       // workers.go: one of the backends is or was a router with workers

	offers     offers        // eligible.go: how the pods differ in what they can serve
	contexts   modelContexts // contexts.go: how much of a shared context its requests need
	traffic    traffic       // load.go: the requests and their senders
	connected  connected     // choice.go: the pods with an idle connection
	sizing     modelSizing   // sizing.go: what one pod's size suggests for the others
	podSize    podSize       // podsize.go: the size of a pod for autoscalers
	latency    latency       // latency.go: mean latencies
	speed      modelSpeed    // speed.go: the figures by which regions are compared
	comparison comparison    // pace.go: the latest comparison of the pods
	health     health        // health.go: whether the model is failing in this region
	caches     modelCaches   // cache.go: what the pods' caches have in common
	ledger     ledger        // conversations.go: the cache memory that conversations need
	loading    loading       // loading.go: loading the model on demand
}

// discovery is what discovery says about a backend.
type discovery struct {
	// listed is true while discovery lists the model on the pod. An unlisted backend is kept until its last request ends.
	listed      bool
	terminating bool
	unready     bool // see backend.standsBy
	slots       int  // the slots that the operator has configured; 0 if unset
}

// isStaying reports whether discovery lists the backend, and does not say that its pod is terminating.
func (d *discovery) isStaying() bool { return d.listed && !d.terminating }

// podSpec is a pod's description, with what every request needs of it.
type podSpec struct {
	core.Pod
	addresses [core.OpenAI + 1]string // by frontend
}

func newPodSpec(pod *core.Pod) *podSpec {
	spec := &podSpec{Pod: *pod}
	for f := range spec.addresses {
		spec.addresses[f] = pod.At(core.Frontend(f)).String()
	}
	return spec
}

// mark records how discovery has marked the pod in spec.
func (d *discovery) mark(spec *core.Pod) {
	d.terminating, d.unready = spec.Terminating, spec.Unready
}

// update syncs the pod's backends with spec and reports whether anything changed. Backends that are missing from spec get no
// new requests, and are kept until their last request ends.
func (p *pod) update(now time.Time, spec core.Pod, o *Options, find func(core.ModelName) *model) bool {
	changed := p.spec != nil && (p.spec.Terminating != spec.Terminating || p.spec.Unready != spec.Unready)
	spec.Models = slices.Clone(spec.Models)
	p.spec = newPodSpec(&spec)
	p.id = spec.ID
	p.holder = prefix.HolderOf(string(spec.ID))
	kept := make(map[core.ModelName]bool, len(spec.Models))
	for _, m := range spec.Models {
		kept[m.Name] = true
	}
	for _, b := range p.backends {
		b.discovery.mark(&spec)
		if b.discovery.listed && !kept[b.model.name] {
			b.discovery.listed = false
			changed = true
		}
	}
	for _, m := range spec.Models {
		b := p.backend(m.Name)
		of := find(m.Name)
		if b == nil {
			b = &backend{pod: p, group: new(engineGroup), model: of}
			b.discovery.mark(&spec)
			p.backends = append(p.backends, b)
			p.byModel[m.Name] = b
			b.model.addBackend(b)
		}
		if !b.discovery.listed {
			b.list(now)
			changed = true
		}
		before := b.size.Slots
		b.discovery.slots = m.Slots
		b.updateSlots(now, o)
		changed = changed || b.size.Slots != before
	}
	for _, b := range p.backends {
		b.offer.setPorts(&spec)
	}
	p.linkEngines()
	return changed
}

// list marks the backend as listed by discovery, and discards its state from before it was unlisted.
func (b *backend) list(now time.Time) {
	b.discovery.listed = true
	b.checks.forget()
	b.ejection.reset()
	b.pace = pace{}
	b.facts = facts{incarnation: new(incarnation)}
	b.peers.forgetAll()
	b.workers = nil
	b.cache.empty(now)
	b.forgetLimits()
}

// unlist marks all of the pod's backends as removed by discovery.
func (p *pod) unlist() {
	for _, b := range p.backends {
		b.discovery.listed = false
	}
	p.wakeAll()
}

// backend returns the pod's backend for a model, even if discovery no longer lists it, or nil if there is none.
func (p *pod) backend(name core.ModelName) *backend { return p.byModel[name] }

// sweep deletes the idle backends that discovery no longer lists, and reports whether any backend remains.
func (p *pod) sweep() bool {
	before := len(p.backends)
	p.backends = slices.DeleteFunc(p.backends, func(b *backend) bool {
		ended := !b.discovery.listed && b.requests.idle()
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

// SetEngines records the name of each pod's engine; see [core.Request.Engine]. A pod for which engines has no name keeps
// the name that was recorded earlier. Call it after [Pool.SetPods].
func (p *Pool) SetEngines(engines map[core.PodID]string) {
	p.mu.Lock()
	for _, pod := range p.pods.byID {
		if name := engines[pod.id]; name != "" && name != pod.engine {
			pod.setEngine(p.ticks.last, name, &p.options)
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
