package gateway

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/internal/sizing/requirements"
)

// countUse records what a client's request needed of a region, if the fleet's pods have served it.
func (g *Gateway) countUse(inbound *requestState, rec *usage.Record) {
	wasServed := rec.Outcome == usage.Served || rec.Outcome == usage.Open
	if !wasServed || rec.SpilledFrom != "" || rec.Provider != "" || inbound.route.takesNoSlot() {
		return
	}
	entry := inbound.names.Model(inbound.route.model)
	if entry == nil {
		return
	}
	need := requirements.Need{Model: cmp.Or(entry.Base, entry.Name), Version: inbound.modelVersion(), Residency: inbound.residency.Geographies()}
	if entry.Base != "" {
		need.Adapter = entry.Name
	}
	tokens := rec.Input + max(rec.Output, inbound.fields.MaxTokens())
	if server := entry.In(core.RegionID(cmp.Or(rec.SpilledTo, rec.Region))); server != nil {
		tokens = withinContext(tokens, server.Contexts)
	}
	need.Exceeds = largestContextBelow(entry, tokens)
	var work float64
	if inbound.class != core.ClassLow { // the key of a load test may be bound to the region that it tests
		work = requirements.Work(float64(max(1, rec.Input)), float64(max(1, rec.Output)))
		need.Only = joinRegions(inbound.key.Bound())
	}
	g.uses.Add(rec.Time, &need, tokens, work)
}

// withinContext limits a request's tokens to the context sizes of the region that served it. A batch of inputs has more.
func withinContext(tokens int64, sizes []int64) int64 {
	if len(sizes) == 0 || slices.Contains(sizes, listing.Unknown) {
		return tokens
	}
	return min(tokens, slices.Max(sizes))
}

func largestContextBelow(entry *names.Entry, tokens int64) (largest int64) {
	for _, h := range entry.Holders {
		for _, size := range h.Contexts {
			if size < tokens {
				largest = max(largest, size)
			}
		}
	}
	return largest
}

func joinRegions(all []core.RegionID) string {
	texts := make([]string, len(all))
	for i, id := range all {
		texts[i] = string(id)
	}
	return strings.Join(texts, ",")
}

// Uses returns the response to GET /api/v1/uses, which says what the requests of the last f.Minutes needed of a region.
func (g *Gateway) Uses(f usage.Filter) any {
	return g.uses.List(g.opts.Now(), time.Duration(f.Minutes)*time.Minute)
}
