package pool

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// LastBusy returns now if a pod that the request may use is working on others, and so will have a slot for it. If none of
// the model's pods works, it returns when one last did. Otherwise it returns the zero time.
func (p *Pool) LastBusy(now time.Time, req regions.Request) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models[req.Model]
	if m == nil {
		return time.Time{}
	}
	for b := range p.eachAllowedLocked(m, req.Pods) {
		if b.fits(&req) && !slices.Contains(req.Tried, b.pod.id) && b.isBusy(now) {
			return now
		}
	}
	if m.isBusy(now) {
		return time.Time{}
	}
	return m.lastBusy
}

func (m *model) noteBusy(now time.Time) {
	if m.isBusy(now) {
		m.lastBusy = now
	}
}

func (m *model) isBusy(now time.Time) bool {
	return slices.ContainsFunc(m.backends, func(b *backend) bool { return b.isBusy(now) })
}

// isBusy reports whether the pod is in rotation and has work, for any model, on which it does not seem to have stalled.
// Responses that are not streamed show no progress until they end, so silence counts only once it is overdue.
func (b *backend) isBusy(now time.Time) bool {
	if b.mayRunLongCall(now) {
		return true
	}
	if b.open() == 0 || b.stall.stalled || b.model.health.breaker.open {
		return false
	}
	if now.Sub(b.pod.restingDelivered) < suspectSilence {
		return true
	}
	for other := range b.pod.eachAwake {
		justDelivered := other.stall.progress.marked.Load() || now.Sub(other.stall.delivered) < suspectSilence
		holdsWork := other.load(now) > 0 && !other.overdue()
		if justDelivered || holdsWork {
			return true
		}
	}
	return false
}

// mayRunLongCall reports whether the gateway holds the backlog of a silent pod by its own estimate, and no canary has shown
// that pod to be stalled. A direct client would wait there, behind what may be one long call.
func (b *backend) mayRunLongCall(now time.Time) bool {
	isAtEstimate := b.source == regions.SlotsLearned && b.load(now) >= b.size.Admits
	isHeldBack := isAtEstimate || b.mustLoad()
	isUsable := b.open() > 0 || b.mayBeBusy()
	if !isHeldBack || !isUsable || !b.probed.Pass() {
		return false
	}
	for other := range b.pod.eachAwake {
		if st := &other.stall; other.inFlight > 0 && st.isSilent() && !st.failing && !st.timedOut.After(st.lastOutput) {
			return true
		}
	}
	return false
}

// SlotInterval estimates the time from one freed slot to the next while a model is full. It is zero if unknown.
func (p *Pool) SlotInterval(name regions.ModelName) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models[name]
	if m == nil {
		return 0
	}
	slots := 0
	for _, b := range m.backends {
		slots += b.open()
	}
	return m.residence.Value().Duration() / time.Duration(max(1, slots))
}

// Occupancy returns how many requests a model's pods in rotation have from all agents, the number of those pods, and the
// model's service time, which is 0 if it is unknown.
func (p *Pool) Occupancy(now time.Time, name regions.ModelName) (requests, pods int, service time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models[name]
	if m == nil {
		return 0, 0, 0
	}
	for _, b := range m.backends {
		if b.open() > 0 {
			requests += b.load(now) - b.sharedLoad(now)
			pods += b.workers.scale(1)
		}
	}
	return requests, pods, m.service.value.Duration()
}
