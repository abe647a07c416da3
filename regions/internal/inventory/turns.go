package inventory

import (
	"slices"

	"github.com/rhumb-lb/rhumb/regions"
)

// modelsPerRound is how many of a KServe pod's ready models a round asks about. Each takes a new connection. The
// repository index would cover all at once, but Triton lists its storage for that, which may be a cloud bucket.
const modelsPerRound = 16

// takeTurns divides a pod's models into those to ask about in this round and those that can wait. ready has the models
// that passed the last round, beginning with the one that was asked about longest ago.
func takeTurns(models []regions.PodModel, ready []regions.ModelName) (due, waiting []regions.ModelName) {
	canWait := ready[min(len(ready), modelsPerRound):]
	listed := make(map[regions.ModelName]bool, len(canWait))
	for _, name := range canWait {
		listed[name] = false
	}
	for _, m := range models {
		if _, waits := listed[m.Name]; waits {
			listed[m.Name] = true
		} else {
			due = append(due, m.Name)
		}
	}
	return due, slices.DeleteFunc(slices.Clone(canWait), func(name regions.ModelName) bool { return !listed[name] })
}
