package survival

import (
	"fmt"
	"slices"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/preflight"
	"github.com/rhumb-lb/rhumb/regions"
)

// Check is the result of the check before an override.
type Check struct {
	Strains  []preflight.Strain // overloads that are proven
	Unproven []string           // warnings about the models that may not fit
}

// Try checks new overrides. before and after are the plans without and with them, and planned are their strains.
func Try(before, after *director.Table, planned []preflight.Strain, in *director.Inputs, loads Loads) Check {
	out := Check{Strains: slices.Clone(planned)}
	for _, m := range after.Models() {
		isOverload := func(s preflight.Strain) bool { return s.Model == m && s.Capacity > 0 }
		isStrained := slices.ContainsFunc(planned, isOverload)
		if !isStrained && !losesRegion(before.Services[m], after.Services[m]) {
			continue
		}
		switch v := Judge(after, in, loads, m); {
		case isStrained && !v.Guessed:
		case v.Excess > 0:
			const whole = 1_000_000
			out.Strains = append(out.Strains, preflight.Strain{Region: v.AddIn, Model: m, Planned: whole, Capacity: regions.MilliSlots(whole * (1 - v.Excess))})
		case isStrained, !v.Fits:
			out.Strains = slices.DeleteFunc(out.Strains, isOverload)
			out.Unproven = append(out.Unproven, fmt.Sprintf("it is unproven that the other regions can carry %s", m))
		}
	}
	return out
}

// losesRegion reports whether a service has fewer regions afterwards, but still some.
func losesRegion(before, after *director.Service) bool {
	for i := range before.Supply {
		if before.Supply[i].Tier == director.Fit && after.Supply[i].Tier != director.Fit {
			return !after.Barred
		}
	}
	return false
}
