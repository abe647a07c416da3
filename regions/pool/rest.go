package pool

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// The models of a pod share its capacity, so a request for one depends on all. A pod may have thousands, though, most of
// them idle. Those rest: they count as one sum, and few ticks visit them. Requests and the other ticks then cost as much
// as the models in use.

const (
	// fewModels is how many models a pod may have without any of them resting.
	fewModels = 16

	// restingEvery is how often a tick visits the resting models too.
	restingEvery = 2 * time.Second

	// wantedFor is how long a backend stays awake after a request has found it full, so that freed slots are announced.
	wantedFor = 2 * time.Second
)

// room returns what the backend adds to its pod's capacity if it leads its group.
func (b *backend) room() regions.MilliSlots {
	open := b.open()
	if open == 0 {
		return 0
	}
	return b.weight(open)
}

func (p *pod) isCrowded() bool { return len(p.backends) > fewModels }

// eachAwake yields the pod's backends that do not rest.
func (p *pod) eachAwake(yield func(*backend) bool) {
	for _, g := range p.awake {
		for _, b := range g.awake {
			if !yield(b) {
				return
			}
		}
	}
}

// isQuiet reports whether the backend has no work, and no state that needs frequent ticks.
func (b *backend) isQuiet(now time.Time) bool {
	st := &b.stall
	h := &b.model.health
	hasWork := !b.idle() || b.reportedByPeers(now) > 0 || now.Sub(b.wanted) < wantedFor
	hasOutput := st.fresh || st.progress.marked.Load() || b.delivering
	isWatched := st.isSilent() || h.silent || h.breaker.open || b.outlier.Pod() == regions.PodEjected
	return b.listed && !hasWork && !hasOutput && !isWatched
}

// settle lets the pod's quiet backends rest.
func (p *pod) settle(now time.Time) {
	for _, g := range p.awake {
		g.awake = slices.DeleteFunc(g.awake, func(b *backend) bool {
			b.resting = b.isQuiet(now)
			if b.resting && b.stall.delivered.After(p.restingDelivered) {
				p.restingDelivered = b.stall.delivered
			}
			return b.resting
		})
	}
	p.restIdleGroups(now)
}

// restIdleGroups moves the groups whose members all rest into the pod's sum, unless the pod reports requests for them.
func (p *pod) restIdleGroups(now time.Time) {
	p.awake = slices.DeleteFunc(p.awake, func(g *engineGroup) bool {
		if len(g.members) == 0 {
			return true
		}
		if len(g.awake) > 0 || g.leader().load(now) > 0 {
			return false
		}
		g.isAwake = false
		g.room = g.leader().room()
		p.restingRoom += g.room
		return true
	})
}

// wakeLocked ends the rest of a backend. Call it before giving the backend work, or changing its state.
func (p *Pool) wakeLocked(b *backend) {
	if b.resting {
		b.wake()
		p.wakeModelLocked(b.model)
	}
}

func (b *backend) wake() {
	g := b.group
	p := b.pod
	if !g.isAwake {
		p.awake = append(p.awake, g)
		p.restingRoom -= g.room
		g.isAwake = true
		g.room = 0
	}
	b.resting = false
	g.awake = append(g.awake, b)
}

// wakeModelLocked has the next tick visit a model.
func (p *Pool) wakeModelLocked(m *model) {
	if !m.awake && p.models[m.name] == m {
		m.awake = true
		p.awake = append(p.awake, m)
	}
}

// wakeModelsLocked has the next tick visit the models of a pod's awake backends.
func (p *Pool) wakeModelsLocked(of *pod) {
	for b := range of.eachAwake {
		p.wakeModelLocked(b.model)
	}
}

// wakeAll ends the rest of the pod's backends, but not that of their models.
func (p *pod) wakeAll() {
	p.awake = p.awake[:0]
	p.restingRoom = 0
	for _, b := range p.backends {
		b.group.isAwake = false
		b.group.awake = b.group.awake[:0]
		b.group.room = 0
	}
	for _, b := range p.backends {
		b.wake()
	}
}

// settleLocked lets quiet backends rest. If all is set, it also brings the sums of those that do up to date.
func (p *Pool) settleLocked(now time.Time, all bool) {
	for _, current := range p.crowded {
		if all {
			current.wakeAll()
		}
		if current.isCrowded() {
			current.settle(now)
		}
	}
}

// dueLocked returns the models that a tick visits.
func (p *Pool) dueLocked(all bool) []*model {
	if all {
		return p.sortedModelsLocked()
	}
	return p.awake
}

// listAwakeLocked keeps those of the models that a tick has visited awake that the next must visit too.
func (p *Pool) listAwakeLocked(visited []*model) {
	p.awake = p.awake[:0] // the loop may read this same slice, which is never written ahead of where it is read
	for _, m := range visited {
		hasAwakeBackend := slices.ContainsFunc(m.backends, func(b *backend) bool { return !b.resting })
		m.awake = hasAwakeBackend || len(m.backends) == 0
		if m.awake {
			p.awake = append(p.awake, m)
		}
	}
}

// waitingNames appends the names of the pod's other models that may be waiting for a slot, and then that of b. They begin
// after b, so that models on one engine take turns.
func (b *backend) waitingNames(names []regions.ModelName) []regions.ModelName {
	first := len(names)
	before := 0
	for other := range b.pod.eachAwake {
		if other == b {
			before = len(names) - first
		} else if !other.wanted.IsZero() {
			names = append(names, other.model.name)
		}
	}
	others := names[first:]
	slices.Reverse(others[:before]) // three reversals make a rotation
	slices.Reverse(others[before:])
	slices.Reverse(others)
	return append(names, b.model.name)
}
