package pool

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/balance"
)

// Some servers load a model when it is requested, and may unload another for it. Requests go to the pods that have their
// model, until waiting for those costs more than loading it on one more.

const (
	// assumedLoad is the time to load a model until it has been measured: a few gigabytes from a fast disk.
	assumedLoad = 3 * time.Second

	// inUseFor is how long after its last request a model would be missed.
	inUseFor = time.Minute

	// displaceLoads is the cost, in loads, of displacing a model that is in use, which may have to come back.
	displaceLoads = 2
)

// podMemory is what is known about the models in a pod's memory. A backend's field loaded is set if a request that is
// sent now would find its model there.
type podMemory struct {
	onDemand bool
	lists    bool                // the pod reports its loaded models
	listed   []regions.ModelName // in its latest report
	loading  *backend            // the latest model that the pod was made to load, until the pod lists it
	before   []*backend          // the models that the pod had before that load
	changed  time.Time           // when that load was caused, and then when it was reported
}

// fate is what became of a model when another was last loaded beside it.
type fate uint8

const (
	unknownFate fate = iota
	stays
	displaced
)

// loading is a model's part in this.
type loading struct {
	onDemand      bool // for any of its pods
	listed        bool // a pod has had it in memory. A server may also pass a model's requests on to a hosted service
	load, service balance.Mean[regions.Micros]
	fate          fate
	used          time.Time
	forgone       time.Duration // what the model's requests have waited because no further pod has it
	waitingSince  time.Time     // zero unless requests wait in the gateway for the pods that have the model
}

func (l *loading) loadTime() time.Duration { return cmp.Or(l.load.Value().Duration(), assumedLoad) }

func (b *backend) mustLoad() bool { return b.pod.memory.onDemand && !b.loaded }

func (b *backend) takesMemory() bool { return b.model.loading.listed || !b.pod.memory.lists }

// mayAwaitLoad reports whether a request that was sent at the given time may have waited for a change of models.
func (b *backend) mayAwaitLoad(sent time.Time) bool {
	memory := &b.pod.memory
	isLoading := memory.loading != nil && memory.lists
	return isLoading || !sent.After(memory.changed)
}

// SetLoaded records which models a pod that loads them on demand had in memory at the given time.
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
			b.model.loading.fate = displaced // a model with requests does not expire
			b.loaded = b == memory.loading
		}
		b.model.loading.listed = b.model.loading.listed || !isAbsent(b)
	}
	memory.listed = models
	awaitsLoad := func(b *backend) bool { return b.model.loading.listed && isAbsent(b) && b.load(at) > 0 }
	if slices.ContainsFunc(current.backends, awaitsLoad) {
		return // the list is about to change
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

// expectLoad records that b is sent a request, and reports whether it must load the model first.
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

// expectPeerLoad is expectLoad for another agent's request, which may have crossed this agent's report of a change.
func (b *backend) expectPeerLoad(now time.Time) {
	memory := &b.pod.memory
	if crossed := now.Sub(memory.changed) < extrapolateFor && slices.Contains(memory.before, b); !crossed {
		b.expectLoad(now)
	}
}

// measureLoad records the duration of a completed request, of which running was not spent behind others.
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
