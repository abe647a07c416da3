package adminapi

import "cmp"

// SimulationCommands returns the commands that settle a close call.
func SimulationCommands() []string {
	return []string{"rhumb drill export --since 7d > fleet.yaml", "rhumb drill run fleet.yaml --size"}
}

// Fails reports whether the model is proven not to survive.
func (l *Loss) Fails() bool { return !l.Survives && l.Unproven == "" }

// WorstFirst orders losses for sorting. Nil stands for a model that is unavailable already.
func WorstFirst(a, b *Loss) int {
	if order := cmp.Compare(a.rank(), b.rank()); order != 0 || a == nil {
		return order
	}
	return cmp.Or(cmp.Compare(b.AddPods, a.AddPods), cmp.Compare(a.Capacity, b.Capacity))
}

func (l *Loss) rank() int {
	const gone, unavailable, fails, unproven, survives = 0, 1, 2, 3, 4
	switch {
	case l == nil:
		return gone
	case l.Unavailable:
		return unavailable
	case l.Fails():
		return fails
	case !l.Survives:
		return unproven
	default:
		return survives
	}
}
