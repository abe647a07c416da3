package override

import "github.com/rhumb-lb/rhumb/internal/core"

// Retired is the region to which a model is pinned to retire it, so that directors and agents ignore the model.
const Retired core.RegionID = "retired-model"

// Retires reports whether the override retires its model.
func (o *Override) Retires() bool {
	return o.Do == Pin && o.Model != "" && o.Region == Retired && !o.Lifts
}
