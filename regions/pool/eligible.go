package pool

import "github.com/rhumb-lb/rhumb/regions"

// Eligible returns the pods that could serve req now, whether or not they have a free slot.
func (p *Pool) Eligible(req regions.Request) []regions.PodID {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models[req.Model]
	if m == nil {
		return nil
	}
	var pods []regions.PodID
	for _, b := range p.allowedLocked(m, req.Pods) {
		if b.open() > 0 && b.fits(&req) {
			pods = append(pods, b.pod.id)
		}
	}
	return pods
}

// HasOther reports whether any pod other than the given pod could serve req now, whether or not it has a free slot.
func (p *Pool) HasOther(req regions.Request, than regions.PodID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models[req.Model]
	return m != nil && p.hasOtherLocked(m, &req, than)
}

func (p *Pool) hasOtherLocked(m *model, req *regions.Request, than regions.PodID) bool {
	for b := range p.eachAllowedLocked(m, req.Pods) {
		if b.pod.id != than && b.open() > 0 && b.fits(req) {
			return true
		}
	}
	return false
}

// HasAlternative reports whether it is worth sending req to a pod other than the given pod. That is so if another pod could
// serve req, with or without a free slot, and the model as a whole does not seem stalled.
func (p *Pool) HasAlternative(req regions.Request, to regions.PodID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models[req.Model]
	return m != nil && !m.health.silent && p.hasOtherLocked(m, &req, to)
}
