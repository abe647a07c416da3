package director

import "github.com/rhumb-lb/rhumb/internal/core"

// demoteFailing moves the regions where a model is failing to the [Shaky] tier, if the other regions can
// carry the model's whole load. If they cannot, a failing region keeps its tier and takes only what does not
// fit elsewhere; see [planner.reservedFractions]. A model that fails everywhere is therefore routed as usual.
//
// A region reports only on itself, so no region can cause another to be demoted.
func demoteFailing(all []Supply) {
	var load, capacity core.MilliSlots
	for _, have := range all {
		if have.Tier == Fit {
			load += have.Load
		}
		if have.Tier == Fit && !have.failing() {
			capacity += have.Capacity
		}
	}
	for i := range all {
		if have := &all[i]; have.Tier == Fit && have.failing() && capacity > load {
			have.Tier = Shaky
		}
	}
}

// failing reports whether the region's pods fail or stall the service's requests.
func (s *Supply) failing() bool { return s.Failing == core.Whole }

// Reasons that concern a model's health in a region.
const (
	failingReason    = "its pods fail or stall requests for the model"
	recoveringReason = "recovering from failed requests"
)
