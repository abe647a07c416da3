package pool

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
)

// Check tells whether it is worthwhile for req to wait for a pod of this pool, and returns [Claimed] if so. It returns
// [NoPort] if no pod offers req's API, and [PinnedOut] if no pod that holds req's state takes requests. It does not reserve
// a slot. A model without pods is worth waiting for, because it may be scaling up from zero.
func (p *Pool) Check(req regions.Request) Refusal {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models[req.Model]
	if m == nil {
		return Claimed
	}
	pinned := Pinned(req)
	refusal := Claimed
	if pinned {
		refusal = PinnedOut
	}
	for b := range p.eachAllowedLocked(m, req.Pods) {
		switch {
		case !b.listed, pinned && b.open() == 0:
		case b.hasAPI(&req):
			return Claimed
		case b.open() > 0, req.Frontend != regions.OpenAI && !b.terminating:
			// The pod lacks the port. The lack is final for a pod in rotation, but not for an OpenAI
			// request to a pod that is still starting, since inspection may yet show it to be an
			// OpenAI server.
			refusal = NoPort
		}
	}
	return refusal
}

// Pinned reports whether a request needs state that only the pods in req.Pods hold.
func Pinned(req regions.Request) bool { return req.Pods != nil && req.Adapter == "" }

// AllServe reports whether every pod of the named model has a port for the protocol f, and no pod limits a particular
// sender. If not, a request further back in the queue may find a pod although the first request finds none.
func (p *Pool) AllServe(name regions.ModelName, f regions.Frontend) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models[name]
	return m == nil || !slices.ContainsFunc(m.backends, func(b *backend) bool { return !b.hasPort(f) || b.limitsSender() })
}

// hasPort reports whether the pod has a port for the protocol f.
func (b *backend) hasPort(f regions.Frontend) bool { return int(f) < len(b.ports) && b.ports[f] }

// hasAPI reports whether the pod has the port that req needs, and runs the engine that req needs, if any.
func (b *backend) hasAPI(req *regions.Request) bool {
	return b.hasPort(req.Frontend) && (req.Engine == "" || req.Engine == b.pod.engine)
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
