package overview

import (
	"slices"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
)

const (
	// Clients without a location are reported from unlocatedShare of the recent demand, and from leastUnlocated requests or
	// lookups, which an operator's own commands do not reach.
	unlocatedShare = 0.25
	leastUnlocated = 30

	// Between regions that are closer than distant, in metres, a client's location makes little difference.
	distant = 500_000
)

// Unlocated reports that many clients are sent to any region, because their addresses have no location.
func Unlocated(t *director.Table, demand *director.Demand) []adminapi.Finding {
	var unknown, all float64
	for _, cells := range demand.Cells {
		for cell, n := range cells {
			if all += float64(n); cell == core.UnknownCell {
				unknown += float64(n)
			}
		}
	}
	isDistant := func(p director.Place) bool { return latency.Distance(p.Location, t.Regions[0].Location) > distant }
	if unknown < max(leastUnlocated, unlocatedShare*all) || !slices.ContainsFunc(t.Regions, isDistant) {
		return nil
	}
	return []adminapi.Finding{unlocated.Finding(adminapi.Warning, percent(unknown/all)+" of the clients have no location, and may get a distant region",
		"Their addresses, or those of their resolvers, are private or in no database. Give those networks a location in "+
			mark.Name("director.geo.overrides")+" on every director.")}
}
