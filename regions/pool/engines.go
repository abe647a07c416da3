package pool

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// Several models of a Triton pod may run on one engine, as an ensemble and a Business Logic Scripting (BLS) model do on
// TensorRT-LLM. Each such model has all of the engine's slots, and the requests of all the models together fill those slots.

// engineGroup holds the backends of a pod that share the slots of one engine. Most backends are the only member of their group.
type engineGroup struct {
	members []*backend         // sorted by model
	awake   []*backend         // the members that are not resting; see rest.go
	isAwake bool               // the group is not resting, and so is in pod.awake
	room    regions.MilliSlots // while the group rests, its capacity as counted in pod.restingRoom
}

// sharedEngine returns the name of the engine whose slots the backend may share with other models, or "" if there is none.
// A model for which the operator has configured slots shares none.
func (b *backend) sharedEngine() regions.ModelName {
	if b.configured > 0 {
		return ""
	}
	return b.facts.Engine
}

// linkEngines regroups the pod's backends by the engine whose slots they share, and wakes all of them.
func (p *pod) linkEngines() {
	p.engines = map[regions.ModelName]*engineGroup{}
	for _, b := range p.backends {
		b.join()
	}
	p.wakeAll()
}

// join adds the backend to the group of the pod's backends that share its engine's slots, or to a group of its own.
func (b *backend) join() {
	name := b.sharedEngine()
	b.group = b.pod.engines[name]
	if b.group == nil {
		b.group = new(engineGroup)
	}
	if name != "" {
		b.pod.engines[name] = b.group
	}
	i, _ := slices.BinarySearchFunc(b.group.members, b, func(x, y *backend) int { return cmp.Compare(x.model.name, y.model.name) })
	b.group.members = slices.Insert(b.group.members, i, b)
}

// relinkLocked makes b share the slots of its current engine, instead of those of the engine named previous.
func (p *Pool) relinkLocked(now time.Time, b *backend, previous regions.ModelName) {
	p.wakeLocked(b)
	left := b.group
	isThis := func(other *backend) bool { return other == b }
	left.members = slices.DeleteFunc(left.members, isThis)
	left.awake = slices.DeleteFunc(left.awake, isThis)
	if len(left.members) == 0 {
		delete(b.pod.engines, previous)
	}
	b.pod.restIdleGroups(now)
	b.join()
	b.resting = true // so that wakeLocked adds b to the new group's awake members
	p.wakeLocked(b)
}

// sharedLoad returns the number of requests that all agents have for other models on the backend's engine.
func (b *backend) sharedLoad(now time.Time) (load int) {
	for _, other := range b.group.awake {
		if other != b {
			load += other.inFlight + other.reportedByPeers(now)
		}
	}
	return load
}

// ownLoad returns the number of requests that this agent has on the backend's engine, for all models that share the engine.
func (b *backend) ownLoad() (load int) {
	for _, member := range b.group.awake {
		load += member.inFlight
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
