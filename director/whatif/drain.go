package whatif

import (
	"fmt"
	"math"
	"slices"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/preflight"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/sizing/peaks"
	"github.com/rhumb-lb/rhumb/internal/sizing/regionloss"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
)

// Judge returns whether a model survives at its peak, and for an unproven verdict how to settle it. before and after are the
// plans without and with a loss.
func Judge(before, after *director.Table, in *director.Inputs, loads Loads, m core.ModelName) (regionloss.Verdict, Advice) {
	c := caseAfter(before, after, in, loads, peaks.Load.Highest, m)
	verdict := regionloss.Judge(c)
	return verdict, advise(c, &verdict, loads)
}

// caseAfter describes a model after a loss or an override.
func caseAfter(before, after *director.Table, in *director.Inputs, loads Loads, at level, m core.ModelName) *regionloss.Case {
	c := caseOf(after, in, loads, at, m, lostRegions(before, after, m))
	if f := plannedOverload(before, after, in, m); f.AddPods > 0 {
		if slices.ContainsFunc(c.Regions, func(r regionloss.Region) bool { return r.Slots.Unproven }) {
			f = regionloss.Finding{Outcome: regionloss.Unproven, Reason: f.Reason + ", but their number is a guess"}
		}
		c.Evidence = append(c.Evidence, f)
	}
	return c
}

func lostRegions(before, after *director.Table, m core.ModelName) (lost []string) {
	for i, have := range before.Services[m].Supply {
		if have.Tier == director.Fit && after.Services[m].Supply[i].Tier != director.Fit {
			lost = append(lost, string(after.Regions[i].ID))
		}
	}
	return lost
}

// plannedOverload returns the finding for a plan that exceeds the regions' slots, or the zero value.
func plannedOverload(before, after *director.Table, in *director.Inputs, m core.ModelName) regionloss.Finding {
	service := after.Services[m]
	was := preflight.Loads(before, before.Services[m])
	is := preflight.Loads(after, service)
	var excess core.MilliSlots
	busiest := -1 // the overloaded region that takes the most additional load
	for i, have := range service.Supply {
		if have.Tier == director.Absent || is[i] <= have.Capacity {
			continue
		}
		excess += is[i] - have.Capacity
		if busiest < 0 || is[i]-was[i] > is[busiest]-was[busiest] {
			busiest = i
		}
	}
	if busiest < 0 || service.Barred {
		return regionloss.Finding{}
	}
	id := after.Regions[busiest].ID
	return regionloss.Finding{
		Outcome: regionloss.No,
		Reason:  fmt.Sprintf("%s would get more requests for %s than it has slots", mark.Name(id), mark.Name(m)),
		AddIn:   string(id),
		AddPods: PodsFor(in, slots(excess), id, m),
	}
}

// PodsFor returns how many pods of a region's size have so many slots, and at least one.
func PodsFor(in *director.Inputs, load float64, id core.RegionID, m core.ModelName) int {
	if status := in.Snapshot.Region(id).Model(m); status != nil && status.Slots > 0 {
		return max(1, int(math.Ceil(load*float64(status.Pods.Taking())/slots(status.Slots))))
	}
	return 1
}

// Check is the result of the check before an override.
type Check struct {
	Strains  []preflight.Strain // overloads that are proven
	Unproven []string           // warnings about the models that may not fit
}

// Try checks whether the present load fits with new overrides. before and after are the plans without and with them, and
// planned are their strains. A drained region goes on serving what no other has, so only the verdict on the remaining load counts.
func Try(before, after *director.Table, planned []preflight.Strain, in *director.Inputs, loads Loads) Check {
	out := Check{Strains: slices.Clone(planned)}
	for _, m := range after.Models() {
		isOverload := func(s preflight.Strain) bool { return s.Model == m && s.Capacity > 0 }
		isStrained := slices.ContainsFunc(planned, isOverload)
		losesRegion := len(lostRegions(before, after, m)) > 0 && !after.Services[m].Barred
		if !isStrained && !losesRegion {
			continue
		}
		switch f := regionloss.Judge(caseAfter(before, after, in, loads, atPresent, m)).Load; {
		case f.Outcome == regionloss.Unproven:
			out.Strains = slices.DeleteFunc(out.Strains, isOverload)
			out.Unproven = append(out.Unproven, fmt.Sprintf("it is unproven that the other regions can carry %s at its present load: %s", mark.Name(m), f.Reason))
		case f.Excess > 0 && !isStrained:
			const whole = 1_000_000
			out.Strains = append(out.Strains, preflight.Strain{Region: core.RegionID(f.AddIn), Model: m, Planned: whole, Capacity: max(1, core.MilliSlots(whole*(1-f.Excess)))})
		}
	}
	return out
}
