package pool

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// The models of a pod share its capacity, so a request for one depends on all. A pod may have thousands, though, most of
// them idle. Those rest: they count as one sum, and are visited only by the ticks that compare pods. Requests and the other
// ticks then cost as much as the models in use.

const (
	// fewModels is how many models a pod may have without any of them resting.
	fewModels = 16

	// wantedFor is how long a backend stays awake after a request has found it full, so that freed slots are announced.
	wantedFor = 2 * time.Second
)

// room is what backends add to their pod's capacity.
type room struct {
	admits int64
	weight regions.MilliSlots
}

func (r room) plus(other room) room  { return room{r.admits + other.admits, r.weight + other.weight} }
func (r room) minus(other room) room { return room{r.admits - other.admits, r.weight - other.weight} }

// room returns what the backend adds to its pod's capacity if it stands for its engine.
func (s *backend) room() room {
	open := s.open()
	if open == 0 {
		return room{}
	}
	return room{int64(s.admits(open)), s.weight(open)}
}

// isQuiet reports whether the backend has no work, and no state that a tick would soon change.
func (s *backend) isQuiet(now time.Time) bool {
	st, h := &s.stall, &s.model.health
	hasWork := !s.idle() || s.load(now) > 0 || now.Sub(s.wanted) < wantedFor
	hasOutput := st.fresh || st.progress.marked.Load() || s.delivering
	isWatched := st.isSilent() || h.silent || h.breaker.open
	state := s.outlier.Pod()
	isSettled := state == regions.PodReady || state == regions.PodGone
	return s.listed && isSettled && !hasWork && !hasOutput && !isWatched
}

// settle lets the pod's quiet backends rest. The models of one engine rest and wake together.
func (p *pod) settle(now time.Time) {
	if len(p.backends) <= fewModels {
		return
	}
	isBusy := func(s *backend) bool { return !s.isQuiet(now) }
	for _, s := range p.awake {
		if s.resting || isBusy(s) || slices.ContainsFunc(s.sharers, isBusy) {
			continue
		}
		engine := s.engineRoom()
		p.restingRoom = p.restingRoom.plus(engine)
		s.rest(engine)
		for _, other := range s.sharers {
			other.rest(engine)
		}
	}
	p.awake = slices.DeleteFunc(p.awake, func(s *backend) bool { return s.resting })
}

// engineRoom returns what the backend and its sharers add to the pod's capacity.
func (s *backend) engineRoom() room {
	if i := slices.IndexFunc(s.sharers, (*backend).standsForEngine); i >= 0 {
		return s.sharers[i].room()
	}
	return s.room()
}

func (s *backend) rest(engine room) {
	s.resting, s.restingRoom = true, engine
	if s.stall.delivered.After(s.pod.restingDelivered) {
		s.pod.restingDelivered = s.stall.delivered
	}
}

// wakeLocked ends the rest of a backend. Call it before giving the backend work, or changing its state.
func (p *Pool) wakeLocked(s *backend) {
	if !s.resting {
		return
	}
	s.pod.restingRoom = s.pod.restingRoom.minus(s.restingRoom)
	for _, woken := range append([]*backend{s}, s.sharers...) {
		woken.resting, woken.restingRoom = false, room{}
		s.pod.awake = append(s.pod.awake, woken)
		p.wakeModelLocked(woken.model)
	}
}

// wakeModelLocked has the next tick visit a model.
func (p *Pool) wakeModelLocked(m *model) {
	if !m.awake {
		m.awake = true
		p.awake = append(p.awake, m)
	}
}

// wakeAll ends the rest of the pod's backends, but not that of their models.
func (p *pod) wakeAll() {
	for _, s := range p.backends {
		s.resting, s.restingRoom = false, room{}
	}
	p.awake, p.restingRoom = append(p.awake[:0], p.backends...), room{}
}

// settleLocked lets quiet backends rest, and returns the models that a tick must visit. If all is set, it returns every
// model, and brings the sums of the resting backends up to date.
func (p *Pool) settleLocked(now time.Time, all bool) []*model {
	for _, current := range p.crowded {
		if all {
			current.wakeAll()
		}
		current.settle(now)
	}
	if all {
		return p.sortedModelsLocked()
	}
	return p.awake
}

// listAwakeLocked keeps those of the models that a tick has visited awake that the next must visit too.
func (p *Pool) listAwakeLocked(visited []*model) {
	p.awake = p.awake[:0] // it may be visited itself, which is never written ahead of where it is read
	for _, m := range visited {
		hasAwakeBackend := slices.ContainsFunc(m.backends, func(s *backend) bool { return !s.resting })
		if m.awake = hasAwakeBackend || len(m.backends) == 0; m.awake {
			p.awake = append(p.awake, m)
		}
	}
}

// waitingNames appends the names of the pod's other models that may be waiting for a slot, and then that of s. They begin
// after s, so that models on one engine take turns.
func (s *backend) waitingNames(names []regions.ModelName) []regions.ModelName {
	awake := s.pod.awake
	own := slices.Index(awake, s)
	for i := range awake {
		if other := awake[(own+1+i)%len(awake)]; other != s && !other.wanted.IsZero() {
			names = append(names, other.model.name)
		}
	}
	return append(names, s.model.name)
}
