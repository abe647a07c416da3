package pool

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// modelSet holds the pool's models, and knows which of them the next tick must visit.
type modelSet struct {
	byName  map[core.ModelName]*model
	sorted  []*model                  // the models in order of name; set to nil on a change, never modified
	awake   []*model                  // the models that the next tick visits
	removed map[core.ModelName]*model // unregistered models that may still have requests in flight
}

// wakeBackend wakes b and its model if b is resting. Call it before giving the backend work or changing its state.
func (ms *modelSet) wakeBackend(b *backend) {
	if b.rest.resting {
		b.wake()
		ms.wake(b.model)
	}
}

// want records that a request has found b full, and keeps b awake for wantedFor.
func (ms *modelSet) want(now time.Time, b *backend) {
	ms.wakeBackend(b)
	b.rest.wanted = now
}

// wake marks m as awake, so that the next tick visits it.
func (ms *modelSet) wake(m *model) {
	if !m.awake && ms.byName[m.name] == m {
		m.awake = true
		ms.awake = append(ms.awake, m)
	}
}

// wakeAllOn marks the model of each awake backend on the given pod as awake, so that the next tick visits it.
func (ms *modelSet) wakeAllOn(of *pod) {
	for b := range of.groups.eachAwake {
		ms.wake(b.model)
	}
}

// due returns the models that a tick visits: every model if all is set, and otherwise the awake models.
func (ms *modelSet) due(all bool) []*model {
	if all {
		return ms.inOrder()
	}
	return ms.awake
}

// listAwake rebuilds p.models.awake from visited, the models that a tick has just visited. A model stays awake if it has an
// awake backend, or has no backend at all.
func (ms *modelSet) listAwake(visited []*model) {
	ms.awake = ms.awake[:0] // visited may be this same slice, which is safe because writes never get ahead of reads
	for _, m := range visited {
		hasAwakeBackend := slices.ContainsFunc(m.backends, func(b *backend) bool { return !b.rest.resting })
		m.awake = hasAwakeBackend || len(m.backends) == 0
		if m.awake {
			ms.awake = append(ms.awake, m)
		}
	}
}

// inOrder returns the models in order of their names. The result must not be modified.
func (ms *modelSet) inOrder() []*model {
	if ms.sorted == nil {
		ms.sorted = slices.SortedFunc(maps.Values(ms.byName), func(a, b *model) int { return cmp.Compare(a.name, b.name) })
	}
	return ms.sorted
}
