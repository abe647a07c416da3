package pool

import (
	"reflect"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
)

// A pod may be the frontend of a router, which passes requests on to workers. The pod's slots are then those of its
// workers. Frontends in rotation that have the same workers divide those slots among them.

// workers describes the workers behind a router's frontend. frontends is the number of frontends that share these workers,
// and index is this frontend's position among them. A nil *workers stands for an ordinary pod.
type workers struct {
	engine.Workers
	frontends, index int
}

// share returns this frontend's part of total. The parts of all the frontends add up to total. If w is nil, share returns
// total.
func (w *workers) share(total int) int {
	if w == nil {
		return total
	}
	return (total + w.frontends - 1 - w.index) / w.frontends
}

// scale converts each, an amount per worker, to this frontend's share of that amount over all workers. The share is at
// least 1. If w is nil, scale returns each.
func (w *workers) scale(each int) int {
	if w == nil {
		return each
	}
	return max(1, w.share(each*w.Count))
}

// each converts amount, this frontend's share of a total over all workers, to an amount per worker. It is the inverse of
// scale. If w is nil, each returns amount.
func (w *workers) each(amount int) int {
	if w == nil {
		return amount
	}
	return amount * w.frontends / max(1, w.Count)
}

// SetWorkers records the workers behind the pod id, for each of its models. A model that is missing from byModel has no
// workers, and is served by the pod itself.
func (p *Pool) SetWorkers(id core.PodID, byModel map[core.ModelName]engine.Workers) {
	if p.setWorkers(id, byModel) {
		p.notifyAllFree()
	}
}

func (p *Pool) setWorkers(id core.PodID, byModel map[core.ModelName]engine.Workers) (changed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	current := p.pods.byID[id]
	if current == nil {
		return false
	}
	for _, b := range current.backends {
		next, counted := byModel[b.model.name]
		last := b.workers
		if last == nil && !counted || last != nil && counted && reflect.DeepEqual(last.Workers, next) {
			continue
		}
		p.models.wakeBackend(b)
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
		b.model.divideWorkers(p.ticks.last, &p.options)
		b.updateSlots(p.ticks.last, &p.options)
		changed = true
	}
	if changed {
		p.events.statusChanged()
	}
	return changed
}

// divideWorkers divides each set of workers among the model's frontends that are in rotation and share that set. It reports
// whether any frontend's share has changed.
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

// ownLoad returns f with its counts of requests reduced to this frontend's share, if the gauges count the requests of all
// frontends together. Otherwise it returns f unchanged.
func (w *workers) ownLoad(f core.Facts) core.Facts {
	if w != nil && w.LoadIsShared && f.Active >= 0 && f.Waiting >= 0 {
		f.Active = w.share(f.Active)
		f.Waiting = w.share(f.Waiting)
	}
	return f
}
