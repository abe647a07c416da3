package director

import (
	"cmp"
	"slices"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/override"
)

// A region is pooled for a model if its gateways send each request to the region that finishes it soonest. The plan then keeps
// the region's clients there whatever its load, because only those gateways know where each conversation is cached.

// busyPart is the share by which a pooled region's requests per pod must exceed those of all pooled regions, for it to get a larger
// part of its targets' free slots.
const busyPart = 4

// markPooled sets the field pooled in a model's supply. It takes at least two regions.
func (p *planner) markPooled(m regions.ModelName, supply []Supply) {
	if p.isDirected(m) {
		return
	}
	var pooled []*Supply
	var load regions.MilliSlots
	var pods int64
	speed := relativeSpeeds(supply, Fit)
	for i := range supply {
		if have := &supply[i]; p.mayPool(i, have) && !have.isSlow(speed[i]) {
			pooled = append(pooled, have)
			load += have.Now
			pods += have.pods
		}
	}
	if len(pooled) < 2 {
		return
	}
	for _, have := range pooled {
		evenLoad := regions.MilliSlots(mulDiv(int64(load), have.pods, pods))
		have.pooled = true
		have.Slowdown = 0
		have.isBusy = have.Now > evenLoad+evenLoad/busyPart
	}
}

// isSlow reports whether a region's slowdown takes clients from it. Cache misses delay first tokens too, and moving the clients
// would cause more misses. Where requests rely on the caches, the service time must therefore confirm the slowdown.
func (s *Supply) isSlow(speed regions.Permille) bool {
	reliesOnCaches := s.status.ContextTokens > 0 || s.status.CacheHits > s.status.CacheQueries/2
	return s.Slowdown > 0 && (!reliesOnCaches || speed <= regions.Whole*regions.Whole/fullRatio)
}

// keepsClients reports whether the region is pooled, and the plan gives it all the clients that are nearest to it.
func (s *Supply) keepsClients() bool { return s.pooled && s.Given >= s.Home }

// isDirected reports whether an operator's pin, weight or rule decides where some of a model's clients go. A gateway cannot tell
// which requests those are, so it must not move any merely to make it faster. Gateways enforce geographies themselves.
func (p *planner) isDirected(m regions.ModelName) bool {
	hasRules := func(h Host) bool {
		return (h.Model == m || h.Model == regions.Apex) && (len(h.Only) > 0 || h.Policy != nil)
	}
	isWeighted := func(weight regions.Permille) bool { return weight != regions.Whole }
	return p.overrides.Pinned(m) != nil || slices.ContainsFunc(p.weights, isWeighted) || slices.ContainsFunc(p.in.Hosts, hasRules)
}

// mayPool reports whether a region's gateways can move its load, and nothing but load would take clients from it.
func (p *planner) mayPool(region int, have *Supply) bool {
	if have.Tier != Fit || !have.status.Portable {
		return false
	}
	place := &p.places[region]
	isSound := place.Verdict.State == Ready && place.Verdict.Confidence == regions.Whole && place.Verdict.Aside == 0
	hasPinnedClients := slices.ContainsFunc(p.overrides.Clients(), func(pin override.Override) bool { return pin.Region == place.ID })
	return isSound && have.Failing == 0 && !hasPinnedClients
}

// steadyShares returns the proportions in which equally near regions divide a cell, or nil unless all usable regions are pooled.
// Unlike capacity after shedding, and unlike learned slots, they do not change with the load.
func steadyShares(supply []Supply, usable []bool) []int64 {
	var anyLearned bool
	for i := range supply {
		if usable[i] && !supply[i].pooled {
			return nil
		}
		anyLearned = anyLearned || usable[i] && supply[i].hasLearnedSlots
	}
	shares := make([]int64, len(supply))
	for i := range supply {
		shares[i] = int64(supply[i].Capacity)
		if anyLearned {
			shares[i] = supply[i].pods
		}
	}
	return shares
}

// pooledLimits returns the load that each region keeps whatever its own capacity, once f has assigned each cell to its nearest
// regions. In a large fleet, a pooled region keeps only what it and its nearest targets can serve.
func (p *planner) pooledLimits(s *Service, f *flow) []microSlots {
	var others []int
	for r, ok := range f.usable {
		if ok {
			others = append(others, r)
		}
	}
	limits := make([]microSlots, len(f.load))
	for r, ok := range f.usable {
		if !ok || !s.Supply[r].pooled {
			continue
		}
		limits[r] = f.load[r]
		if len(others)-1 > maxSpillTargets && f.load[r] > f.slots[r] {
			limits[r] = min(f.load[r], f.slots[r]+p.spareNear(r, others, f))
		}
	}
	return limits
}

// spareNear returns the capacity that a region's nearest targets do not need for their own clients. It sorts candidates.
func (p *planner) spareNear(region int, candidates []int, f *flow) (spare microSlots) {
	rtt := roundTripsFrom(&p.places[region], p.places, p.in.Latency)
	slices.SortFunc(candidates, func(a, b int) int { return cmp.Or(cmp.Compare(rtt[a], rtt[b]), cmp.Compare(a, b)) })
	for _, r := range candidates[:maxSpillTargets+1] { // the region itself is among them, and has nothing to spare
		spare += max(0, f.slots[r]-f.load[r])
	}
	return spare
}
