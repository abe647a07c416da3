package pool

import (
	"slices"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
)

// AddModel registers a model, so that it is known even without pods, and sets its selector.
func (p *Pool) AddModel(name regions.ModelName, selector balance.Selector) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.modelLocked(name).selector = selector
	p.notify()
}

// RemoveModel unregisters a model, unless a current pod still lists it. Requests in flight finish
// normally.
func (p *Pool) RemoveModel(name regions.ModelName) {
	p.mu.Lock()
	if m := p.models[name]; m != nil && !slices.ContainsFunc(m.backends, func(b *backend) bool { return b.listed }) {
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
			delete(p.reserves, gone)
		}
	}
	p.mu.Unlock()
	p.notifyFree(name)
}

// Subset returns the status that the named model would have if it had only the given pods.
func (p *Pool) Subset(name regions.ModelName, pods []regions.PodID) regions.ModelStatus {
	p.mu.Lock()
	defer p.mu.Unlock()
	part := model{name: name}
	if m := p.models[name]; m != nil {
		part = *m
	}
	part.backends = nil
	if len(pods) > 0 {
		part.backends = p.allowedLocked(&part, pods)
	}
	return part.status(p.ticked, 0, &p.options)
}
