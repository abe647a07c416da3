package pool

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Several models of a Triton pod may run on one engine, as an ensemble and a Business Logic Scripting (BLS) model do on
// TensorRT-LLM. Each such model has all of the engine's slots, and the requests of all the models together fill those slots.

// engineGroup holds the backends of a pod that share the slots of one engine. Most backends are the only member of their group.
type engineGroup struct {
	members []*backend      // sorted by model
	awake   []*backend      // the members that are not resting
	isAwake bool            // the group is not resting, and so is in engineGroups.awake
	room    core.MilliSlots // while the group rests, its capacity as counted in engineGroups.restingRoom
}

// engineGroups holds the groups of a pod.
type engineGroups struct {
	awake            []*engineGroup  // the groups that are not resting
	restingRoom      core.MilliSlots // the total capacity of the resting groups
	restingDelivered time.Time       // when a resting backend last had output
	byEngine         map[core.ModelName]*engineGroup
}

// load returns the number of requests that all agents have on the pod, for all its models.
func (gs *engineGroups) load(now time.Time) (sum int) {
	for _, g := range gs.awake {
		sum += g.leader().load(now)
	}
	return sum
}

// sharedEngine returns the name of the engine whose slots the backend may share with other models, or "" if there is none.
// A model for which the operator has configured slots shares none.
func (b *backend) sharedEngine() core.ModelName {
	if b.discovery.slots > 0 {
		return ""
	}
	return b.facts.Engine
}

// linkEngines regroups the pod's backends by the engine whose slots they share, and wakes all of them.
func (p *pod) linkEngines() {
	p.groups.byEngine = map[core.ModelName]*engineGroup{}
	for _, b := range p.backends {
		b.join()
	}
	p.wakeAll()
}

// join adds the backend to the group of the pod's backends that share its engine's slots, or to a group of its own.
func (b *backend) join() {
	name := b.sharedEngine()
	b.group = b.pod.groups.byEngine[name]
	if b.group == nil {
		b.group = new(engineGroup)
	}
	if name != "" {
		b.pod.groups.byEngine[name] = b.group
	}
	i, _ := slices.BinarySearchFunc(b.group.members, b, func(x, y *backend) int { return cmp.Compare(x.model.name, y.model.name) })
	b.group.members = slices.Insert(b.group.members, i, b)
}

// relink makes b share the slots of its current engine, instead of those of the engine named previous.
func (ms *modelSet) relink(now time.Time, b *backend, previous core.ModelName) {
	ms.wakeBackend(b)
	left := b.group
	isThis := func(other *backend) bool { return other == b }
	left.members = slices.DeleteFunc(left.members, isThis)
	left.awake = slices.DeleteFunc(left.awake, isThis)
	if len(left.members) == 0 {
		delete(b.pod.groups.byEngine, previous)
	}
	b.pod.groups.restIdle(now)
	b.join()
	b.rest.resting = true // so that wakeBackend adds b to the new group's awake members
	ms.wakeBackend(b)
}

// sharedLoad returns the number of requests that all agents have for other models on the backend's engine.
func (b *backend) sharedLoad(now time.Time) (load int) {
	for _, other := range b.group.awake {
		if other != b {
			load += other.requests.inFlight + other.peers.inFlight(now)
		}
	}
	return load
}

// ownLoad returns the number of requests that this agent has on the backend's engine, for all models that share the engine.
func (b *backend) ownLoad() (load int) {
	for _, member := range b.group.awake {
		load += member.requests.inFlight
	}
	return load
}

// leader returns the member that stands for the whole group in a sum over the pod's models, so that shared slots and load
// count once. It is the first member by name that is in rotation, or else the first member.
func (g *engineGroup) leader() *backend {
	if len(g.members) == 1 {
		return g.members[0]
	}
	return g.members[max(0, slices.IndexFunc(g.members, func(b *backend) bool { return b.state().Takes() }))]
}

// The models of a pod share its capacity, so the choice of a pod for one model depends on the load of all the others. A pod
// may have thousands of models, however, most of them idle. The backends of those idle models rest: their capacity counts
// as one precomputed sum, and only an occasional tick visits them. The cost of a request or of an ordinary tick then
// depends only on the number of models in use. A backend, group or model that does not rest is awake.

const (
	// fewModels is the most models that a pod can have for all of them to stay awake. On a pod with more, idle models rest.
	fewModels = 16

	// restingEvery is how often a tick also visits the resting models, which other ticks skip.
	restingEvery = 2 * time.Second

	// wantedFor is how long a backend stays awake after a request has found it full, so that OnFree is called for its model
	// when a slot of the pod becomes free.
	wantedFor = 2 * time.Second
)

// rest says whether a backend rests.
type rest struct {
	resting bool
	wanted  time.Time // when a request last found the backend full
}

// room returns the capacity that the backend contributes to its pod's total if it stands for the backends that share its
// engine. The result is 0 while the backend is out of rotation.
func (b *backend) room() core.MilliSlots {
	open := b.open()
	if open == 0 {
		return 0
	}
	return b.weight(open)
}

func (p *pod) isCrowded() bool { return len(p.backends) > fewModels }

// eachAwake yields the pod's backends that are not resting.
func (gs *engineGroups) eachAwake(yield func(*backend) bool) {
	for _, g := range gs.awake {
		for _, b := range g.awake {
			if !yield(b) {
				return
			}
		}
	}
}

// isQuiet reports whether the backend may rest, because it has no work and no state that needs frequent ticks.
func (b *backend) isQuiet(now time.Time) bool {
	st := &b.stall
	h := &b.model.health
	hasWork := !b.requests.idle() || b.peers.inFlight(now) > 0 || now.Sub(b.rest.wanted) < wantedFor
	hasOutput := st.hasNewOutput() || b.checks.delivering
	isWatched := st.isSilent() || h.stalls.silent || h.breaker.open || b.ejection.state.Pod() == core.PodEjected
	return b.discovery.listed && !hasWork && !hasOutput && !isWatched
}

// settle puts the pod's idle backends to rest; see backend.isQuiet.
func (gs *engineGroups) settle(now time.Time) {
	for _, g := range gs.awake {
		g.awake = slices.DeleteFunc(g.awake, func(b *backend) bool {
			b.rest.resting = b.isQuiet(now)
			if b.rest.resting && b.stall.delivered.After(gs.restingDelivered) {
				gs.restingDelivered = b.stall.delivered
			}
			return b.rest.resting
		})
	}
	gs.restIdle(now)
}

// restIdle puts to rest each group of backends on one engine whose members are all resting, and adds the group's
// capacity to gs.restingRoom. A group stays awake while the pod reports requests for it.
func (gs *engineGroups) restIdle(now time.Time) {
	gs.awake = slices.DeleteFunc(gs.awake, func(g *engineGroup) bool {
		if len(g.members) == 0 {
			return true
		}
		if len(g.awake) > 0 || g.leader().load(now) > 0 {
			return false
		}
		g.isAwake = false
		g.room = g.leader().room()
		gs.restingRoom += g.room
		return true
	})
}

func (b *backend) wake() {
	g := b.group
	p := b.pod
	if !g.isAwake {
		p.groups.awake = append(p.groups.awake, g)
		p.groups.restingRoom -= g.room
		g.isAwake = true
		g.room = 0
	}
	b.rest.resting = false
	g.awake = append(g.awake, b)
}

// wakeAll wakes all of the pod's backends. It does not mark their models as awake.
func (p *pod) wakeAll() {
	p.groups.awake = p.groups.awake[:0]
	p.groups.restingRoom = 0
	for _, b := range p.backends {
		b.group.isAwake = false
		b.group.awake = b.group.awake[:0]
		b.group.room = 0
	}
	for _, b := range p.backends {
		b.wake()
	}
}

// waitingNames appends to names the other models on b's pod that may have requests waiting for a slot, and then b's own
// model. The list begins with the model after b, so that the models on one engine get freed slots in rotation.
func (b *backend) waitingNames(names []core.ModelName) []core.ModelName {
	first := len(names)
	before := 0
	for other := range b.pod.groups.eachAwake {
		if other == b {
			before = len(names) - first
		} else if !other.rest.wanted.IsZero() {
			names = append(names, other.model.name)
		}
	}
	others := names[first:]
	slices.Reverse(others[:before]) // three reversals make a rotation
	slices.Reverse(others[before:])
	slices.Reverse(others)
	return append(names, b.model.name)
}
