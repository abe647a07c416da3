package pool

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
)

// Some servers load a model into memory when it is requested, and may unload another model to make room. Requests go to the
// pods that already have their model, until waiting for those pods costs more than loading the model on another pod. This
// file tracks which models each pod has loaded; loadcost.go makes the decision.

const (
	// assumedLoad is the time that loading a model is assumed to take until it has been measured. It allows for reading a
	// few gigabytes from a fast disk.
	assumedLoad = 3 * time.Second

	// inUseFor is how long a model counts as in use after its last request. Displacing a model from memory has a cost only
	// in that time.
	inUseFor = time.Minute

	// displaceLoads is the cost of displacing a model that is in use, as a multiple of the time that loading a model takes.
	// The displaced model may have to be loaded again.
	displaceLoads = 2
)

// podMemory is what the pool knows about the models in a pod's memory. In addition, each backend's field loaded is set if a
// request that is sent now would find its model in memory.
type podMemory struct {
	onDemand bool
	lists    bool                // the pod reports its loaded models
	listed   []regions.ModelName // the loaded models in the pod's latest report
	loading  *backend            // the model that the pod was last made to load; nil once the pod reports it
	before   []*backend          // the models that the pod had in memory before it last loaded one
	changed  time.Time           // when the pod was last made to load a model, or reported having done so
}

// fate records whether a model stayed in memory or was displaced the last time that its pod loaded another model.
type fate uint8

const (
	unknownFate fate = iota
	stays
	displaced
)

// loading is what the pool knows about one model on pods that load models on demand.
type loading struct {
	onDemand      bool // at least one of the model's pods loads models on demand
	listed        bool // a pod has reported the model in memory; if none has, pods may relay it to a hosted service
	load, service balance.Mean[regions.Micros]
	fate          fate
	used          time.Time
	forgone       time.Duration // how long the model's requests have waited because no further pod has loaded it
	waitingSince  time.Time     // zero unless requests wait in the gateway for the pods that have the model
}

func (l *loading) loadTime() time.Duration { return cmp.Or(l.load.Value().Duration(), assumedLoad) }

func (b *backend) mustLoad() bool { return b.pod.memory.onDemand && !b.loaded }

func (b *backend) takesMemory() bool { return b.model.loading.listed || !b.pod.memory.lists }

// mayAwaitLoad reports whether a request that was sent at the time sent may have had to wait while the pod loaded a model.
func (b *backend) mayAwaitLoad(sent time.Time) bool {
	memory := &b.pod.memory
	isLoading := memory.loading != nil && memory.lists
	return isLoading || !sent.After(memory.changed)
}

// SetLoaded records that the pod id, which loads models on demand, had exactly the given models in memory at the given time.
func (p *Pool) SetLoaded(at time.Time, id regions.PodID, models []regions.ModelName) {
	p.mu.Lock()
	defer p.mu.Unlock()
	current := p.pods[id]
	if current == nil || at.Before(current.memory.changed) {
		return
	}
	memory := &current.memory
	isAbsent := func(b *backend) bool { return !slices.Contains(models, b.model.name) }
	for _, b := range current.backends {
		if isAbsent(b) && b.load(at) > 0 && slices.Contains(memory.listed, b.model.name) {
			b.model.loading.fate = displaced // a pod does not unload a model with requests for being idle
			b.loaded = b == memory.loading
		}
		b.model.loading.listed = b.model.loading.listed || !isAbsent(b)
	}
	memory.listed = models
	awaitsLoad := func(b *backend) bool { return b.model.loading.listed && isAbsent(b) && b.load(at) > 0 }
	if slices.ContainsFunc(current.backends, awaitsLoad) {
		return // the pod is still loading a model, so its list is about to change
	}
	if b := memory.loading; b != nil && !isAbsent(b) {
		memory.changed = at
		for _, other := range memory.before {
			other.model.loading.fate = stays
			if isAbsent(other) {
				other.model.loading.fate = displaced
			}
		}
	}
	memory.lists = true
	memory.loading = nil
	for _, b := range current.backends {
		b.loaded = !isAbsent(b) || b.load(at) > 0
	}
}

// expectLoad records that b is being sent a request, and reports whether the pod must first load b's model. If so, it
// assumes that the load displaces the pod's other models, except those that are known to stay.
func (b *backend) expectLoad(now time.Time) bool {
	b.model.loading.used = now
	if !b.mustLoad() {
		return false
	}
	memory := &b.pod.memory
	memory.loading = b
	memory.before = nil
	memory.changed = now
	for _, other := range b.pod.backends {
		if other.loaded && other.takesMemory() {
			memory.before = append(memory.before, other)
			other.loaded = other.model.loading.fate == stays || !b.takesMemory()
		}
	}
	b.loaded = true
	b.model.loading.forgone = 0
	b.model.loading.waitingSince = time.Time{}
	return true
}

// expectPeerLoad records that a peer has sent a request to b, which makes the pod load b's model if it is not in memory. It
// ignores a request for a model that the pod had just before the latest load, because the peer may have sent it before
// learning of that load.
func (b *backend) expectPeerLoad(now time.Time) {
	memory := &b.pod.memory
	if crossed := now.Sub(memory.changed) < extrapolateFor && slices.Contains(memory.before, b); !crossed {
		b.expectLoad(now)
	}
}

// measureLoad updates the mean service time and load time of a model that is loaded on demand, from a completed request.
// running is the part of the request's duration that it did not spend waiting behind other requests.
func (l *Lease) measureLoad(now time.Time, out regions.Outcome, running regions.Micros) {
	m := &l.backend.model.loading
	first := regions.MicrosOf(out.TTFT)
	if out.Parts {
		running = regions.MicrosOf(out.Took - out.TTFT)
	}
	if !m.onDemand {
		return
	}
	if out.Parts || !l.loads {
		m.service.Add(now, running, inUseFor)
	}
	if !out.Parts {
		first = max(first-m.service.Value(), first/4)
	}
	if l.loads && l.onlyOwn && l.inFlight == 0 {
		m.load.Add(now, first, time.Hour)
	}
}
