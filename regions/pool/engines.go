package pool

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// Several models of a Triton pod may run on one engine, as an ensemble and a BLS model do on TensorRT-LLM. Each has
// the engine's slots, and the requests of all of them fill those slots.

// engineGroup holds the backends of a pod that use the same slots. Most backends are alone in theirs.
type engineGroup struct {
	members []*backend         // sorted by model
	awake   []*backend         // the members that do not rest
	isAwake bool               // the group is in pod.awake
	room    regions.MilliSlots // what the group has added to pod.restingRoom
}

// sharedEngine returns the engine whose slots the backend may share, or "". Slots that the operator gives a model are its own.
func (b *backend) sharedEngine() regions.ModelName {
	if b.configured > 0 {
		return ""
	}
	return b.facts.Engine
}

// linkEngines rebuilds the pod's engine groups, and ends the rest of all its backends.
func (p *pod) linkEngines() {
	p.engines = map[regions.ModelName]*engineGroup{}
	for _, b := range p.backends {
		b.join()
	}
	p.wakeAll()
}

// join adds the backend to the members of its engine's group.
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

// relinkLocked moves a backend out of the group of its previous engine, and into that of its present one.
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
	b.resting = true // so that it is counted as awake in the new group
	p.wakeLocked(b)
}

// sharedLoad returns the requests that all agents have on the backend's engine for other models.
func (b *backend) sharedLoad(now time.Time) (load int) {
	for _, other := range b.group.awake {
		if other != b {
			load += other.inFlight + other.reportedByPeers(now)
		}
	}
	return load
}

// ownLoad returns the requests that this agent has on the backend's engine.
func (b *backend) ownLoad() (load int) {
	for _, member := range b.group.awake {
		load += member.inFlight
	}
	return load
}

// leader returns the backend that counts for the group in a sum over the pod's models. The leader is the first by name,
// preferring those in rotation.
func (g *engineGroup) leader() *backend {
	if len(g.members) == 1 {
		return g.members[0]
	}
	return g.members[max(0, slices.IndexFunc(g.members, func(b *backend) bool { return b.state().Takes() }))]
}
