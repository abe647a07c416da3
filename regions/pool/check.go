package pool

import (
	"cmp"
	"slices"

	"github.com/rhumb-lb/rhumb/regions"
)

// Check returns [NoPort] or [PinnedOut] if waiting for a pod of this pool is futile, and [Claimed]
// otherwise. It does not reserve a slot. A model without pods is worth waiting for, because it may
// be scaling up from zero.
func (p *Pool) Check(req regions.Request) Refusal {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models[req.Model]
	if m == nil {
		return Claimed
	}
	pinned, refusal := Pinned(req), Claimed
	if pinned {
		refusal = PinnedOut
	}
	for s := range p.eachAllowedLocked(m, req.Pods) {
		switch {
		case !s.listed, pinned && s.open() == 0:
		case s.hasAPI(&req):
			return Claimed
		case s.open() > 0, req.Frontend != regions.OpenAI && !s.terminating:
			// The pod lacks the port. That is final for a pod in rotation, but not for an OpenAI
			// request to a pod that is still starting, since inspection may yet show it to be an
			// OpenAI server.
			refusal = NoPort
		}
	}
	return refusal
}

// Pinned reports whether a request needs state that only the pods in req.Pods hold.
func Pinned(req regions.Request) bool { return req.Pods != nil && req.Adapter == "" }

// AllServe reports whether every pod of a model has the frontend's port, and offers the same room to all senders.
func (p *Pool) AllServe(name regions.ModelName, f regions.Frontend) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models[name]
	return m == nil || !slices.ContainsFunc(m.backends, func(s *backend) bool { return !s.hasPort(f) || s.limitsSender() })
}

// hasPort reports whether the pod has a port for f.
func (s *backend) hasPort(f regions.Frontend) bool { return int(f) < len(s.ports) && s.ports[f] }

// hasAPI reports whether the pod has the request's port, and is of the engine that the request needs.
func (s *backend) hasAPI(req *regions.Request) bool {
	return s.hasPort(req.Frontend) && (req.Engine == "" || req.Engine == s.pod.engine)
}

// SetEngines records the name of each pod's engine; see [regions.Request.Engine]. A pod whose engine is not known at the
// moment keeps the earlier one. Call it after [Pool.SetPods].
func (p *Pool) SetEngines(engines map[regions.PodID]string) {
	p.mu.Lock()
	for _, pod := range p.pods {
		pod.engine = cmp.Or(engines[pod.id], pod.engine)
	}
	p.mu.Unlock()
	p.notifyAllFree()
}
