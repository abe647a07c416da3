package inventory

import (
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// modelsPerRound is how many of a KServe pod's ready models a round asks about, and how many of those that its index does
// not list as ready. The index cannot replace these requests: it says nothing of a backend's health, and Triton lists its
// storage for it, which may be a cloud bucket.
const modelsPerRound = 16

// turns orders a KServe pod's models, beginning with the one that was asked about longest ago. Its slices are never
// modified.
type turns struct {
	ready  []core.ModelName // passed the last round
	failed []core.ModelName // or are yet to be asked about
}

// plan divides a pod's models by what a round does with them.
type plan struct {
	due []core.ModelName
	// inTurn is how many of the first in due are ready models that stand for those in ready.
	inTurn int
	// ready and unloaded are not asked about, and keep their last result.
	ready, unloaded []core.ModelName
}

// next plans a round. A model is due if it is new, if it is its turn, or if the index, which may be nil, does not confirm its
// last result.
func (t turns) next(models []core.PodModel, index repository) (p plan) {
	left := namesOf(models)
	take := func(name core.ModelName) bool {
		defer delete(left, name)
		return left[name]
	}
	var changed []core.ModelName
	for _, name := range t.ready {
		switch {
		case !take(name):
		case index.lacks(name):
			changed = append(changed, name)
		case p.inTurn < modelsPerRound:
			p.due, p.inTurn = append(p.due, name), p.inTurn+1
		default:
			p.ready = append(p.ready, name)
		}
	}
	for _, name := range t.failed {
		switch {
		case !take(name):
		case !index.lacks(name):
			changed = append(changed, name)
		case len(p.due) < p.inTurn+modelsPerRound:
			p.due = append(p.due, name)
		default:
			p.unloaded = append(p.unloaded, name)
		}
	}
	p.due = append(p.due, changed...)
	for _, m := range models {
		if take(m.Name) {
			p.due = append(p.due, m.Name)
		}
	}
	return p
}

// doubtsReady reports whether a model that stood for the other ready ones is among the failed.
func (p *plan) doubtsReady(failed []core.ModelName) bool {
	return slices.ContainsFunc(failed, func(name core.ModelName) bool { return slices.Contains(p.due[:p.inTurn], name) })
}

// namesOf returns the set of the models' names.
func namesOf(models []core.PodModel) map[core.ModelName]bool {
	names := make(map[core.ModelName]bool, len(models))
	for _, m := range models {
		names[m.Name] = true
	}
	return names
}
