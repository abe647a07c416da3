package pool

import (
	"reflect"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/internal/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/internal/pods/capacity"
)

// A pod may be the frontend of a router. Its slots are then those of its workers, divided among the frontends in
// rotation that have the same workers.

// workers describes the workers behind a frontend, and its part of them.
type workers struct {
	engine.Workers
	frontends, index int
}

// share returns the frontend's part of a total. The parts of all frontends add up to it. A nil w has the whole.
func (w *workers) share(total int) int {
	if w == nil {
		return total
	}
	return (total + w.frontends - 1 - w.index) / w.frontends
}

// scale converts an amount for one worker to the frontend's amount, which is at least 1.
func (w *workers) scale(each int) int {
	if w == nil {
		return each
	}
	return max(1, w.share(each*w.Count))
}

// each is the inverse of scale.
func (w *workers) each(amount int) int {
	if w == nil {
		return amount
	}
	return amount * w.frontends / max(1, w.Count)
}

// SetWorkers records the workers behind a pod, for each of its models. A model that is left out is served by the pod alone.
func (p *Pool) SetWorkers(id regions.PodID, byModel map[regions.ModelName]engine.Workers) {
	if p.setWorkers(id, byModel) {
		p.notifyAllFree()
	}
}

func (p *Pool) setWorkers(id regions.PodID, byModel map[regions.ModelName]engine.Workers) (changed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	current := p.pods[id]
	if current == nil {
		return false
	}
	for _, b := range current.backends {
		next, counted := byModel[b.model.name]
		last := b.workers
		if last == nil && !counted || last != nil && counted && reflect.DeepEqual(last.Workers, next) {
			continue
		}
		p.wakeLocked(b)
		if last == nil || last.Count != next.Count {
			b.forgetSize()
		}
		switch {
		case !counted:
			b.workers = nil
		case last == nil:
			b.workers = &workers{next, 1, 0}
			b.model.hasRouters = true
		default:
			last.Workers = next
		}
		b.model.divideWorkers(p.ticked, &p.options)
		b.updateSlots(p.ticked, &p.options)
		changed = true
	}
	if changed {
		p.notify()
	}
	return changed
}

// forgetLimits drops the limits that were found for the pod. What it has proven holds until it shows otherwise.
func (b *backend) forgetLimits() {
	b.estimator.DropLimits()
	b.refused = nil
	b.refusesIdle = false
	b.stall.limit = b.estimator.Queue
	b.stall.proof = b.estimator.Shown()
}

// forgetSize drops all that was learned about the pod's size.
func (b *backend) forgetSize() {
	b.estimator = capacity.Estimator{}
	b.forgetLimits()
}

// divideWorkers gives each frontend in rotation its part of its workers, and reports whether any part changed.
func (m *model) divideWorkers(now time.Time, o *Options) (changed bool) {
	if !m.hasRouters {
		return false
	}
	for _, group := range m.frontendsByPool() {
		for i, b := range group {
			if w := b.workers; w.frontends != len(group) || w.index != i {
				w.frontends = len(group)
				w.index = i
				changed = true
				b.forgetSize()
				b.updateSlots(now, o)
			}
		}
	}
	return changed
}

// frontendsByPool groups the frontends in rotation that have a worker in common.
func (m *model) frontendsByPool() (groups [][]*backend) {
	groupOf := map[string]int{}
	for _, b := range m.backends {
		if b.workers == nil || !b.state().Takes() || b.fenced() {
			continue
		}
		group := len(groups)
		for _, id := range b.workers.IDs {
			if known, ok := groupOf[id]; ok {
				group = known
				break
			}
		}
		if group == len(groups) {
			groups = append(groups, nil)
		}
		groups[group] = append(groups[group], b)
		for _, id := range b.workers.IDs {
			groupOf[id] = group
		}
	}
	return groups
}

// ownLoad reduces gauges that count the requests of all frontends to this one's part.
func (w *workers) ownLoad(f regions.Facts) regions.Facts {
	if w != nil && w.LoadIsShared && f.Active >= 0 && f.Waiting >= 0 {
		f.Active = w.share(f.Active)
		f.Waiting = w.share(f.Waiting)
	}
	return f
}
