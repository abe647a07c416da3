package director

import (
	"cmp"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// A region is pooled for a model if its gateways send each request to the region that finishes it soonest. If its clients hold
// conversations, it also has an anchor: the share of their load that the plan leaves to its gateways to forward, because only they know
// where each conversation is cached. The rest must fit in the region, or clients move, which spares their requests a hop.

// busyPart is the share by which a pooled region's requests per pod must exceed those of all helping regions, for it to get a larger
// part of its targets' free slots.
const busyPart = 4

// floodLevel is the fleet's utilization, in millionths and with its queues, from which no client leaves a pooled region.
const floodLevel = 1_500_000

// plainlySlower is how many times as long as elsewhere finished requests must take to confirm a slowdown, whatever their sizes.
const plainlySlower = 3

// markPooled marks the regions in a model's supply that help and that seek help, the pooled ones, their anchors, and the networks that
// stay. A region that both helps and seeks help is pooled, if another region helps too.
func (p *planner) markPooled(m core.ModelName, supply []Supply) {
	if p.isDirected(m) {
		return
	}
	var helpers []*Supply
	var load core.MilliSlots
	var pods int64
	for i := range supply {
		have := &supply[i]
		if !p.isSound(i, have) {
			continue
		}
		have.seeksHelp = have.status.CanForward
		if have.helps = !have.isSlow(supply); have.helps {
			have.conversing = have.status.Conversing.All()
			helpers = append(helpers, have)
			load += have.Now
			pods += have.pods
		}
	}
	for _, have := range helpers {
		if have.pooled = have.seeksHelp && len(helpers) > 1; !have.pooled {
			continue
		}
		evenLoad := core.MilliSlots(mulDiv(int64(load), have.pods, pods))
		have.stickyShare = have.status.StickyShare
		if have.stickyShare == core.Whole {
			have.conversing = nil // all stay
		}
		have.Slowdown = 0
		have.isBusy = have.Now > evenLoad+evenLoad/busyPart
	}
}

// isSlow reports whether a region's slowdown takes clients from it. Cache misses delay first tokens too, and moving the clients
// would cause more misses. Where requests rely on the caches, finished requests must therefore confirm the slowdown.
func (s *Supply) isSlow(all []Supply) bool {
	isFaster := func(other Supply) bool {
		if other.Tier != Fit || !other.status.Speed.IsKnown() {
			return false
		}
		return s.status.Speed.Slowdown(other.status.Speed) > 1 || s.status.Speed.Took > plainlySlower*other.status.Speed.Took
	}
	return s.Slowdown > 0 && (!s.usesCaches || slices.ContainsFunc(all, isFaster))
}

// forwarded returns the most load that the plan leaves to a region's gateways to forward, if its own capacity is as given.
func (s *Supply) forwarded(capacity microSlots) microSlots {
	return microSlots(mulDiv(int64(capacity), int64(s.stickyShare), int64(max(1, core.Whole-s.stickyShare))))
}

// MostKept returns the load beyond which clients leave a region.
func (s *Supply) MostKept() core.MilliSlots {
	return s.Target() + s.forwarded(micro(s.Capacity)).milli()
}

// keepsClients reports whether the plan gives a region all the clients that are nearest to it.
func (s *Supply) keepsClients() bool { return s.Given >= s.Home }

// isDirected reports whether an operator's pin, weight or rule decides where some of a model's clients go. A gateway cannot tell
// which requests those are, so it must not move any merely to make it faster. Gateways enforce geographies and Only themselves.
func (p *planner) isDirected(m core.ModelName) bool {
	hasRules := func(h Host) bool {
		return (h.Model == m || h.Model == core.Apex) && h.Policy != nil
	}
	isWeighted := func(weight core.Permille) bool { return weight != core.Whole }
	return p.overrides.Pinned(m) != nil || slices.ContainsFunc(p.weights, isWeighted) || slices.ContainsFunc(p.in.Hosts, hasRules)
}

// isSound reports whether nothing but load or speed would take clients from a region.
func (p *planner) isSound(region int, have *Supply) bool {
	if have.Tier != Fit {
		return false
	}
	place := &p.places[region]
	isReady := place.Verdict.State == Ready && place.Verdict.Confidence == core.Whole && place.Verdict.Aside == 0
	hasPinnedClients := slices.ContainsFunc(p.overrides.Clients(), func(pin override.Override) bool { return pin.Region == place.ID })
	return isReady && have.Failing == 0 && have.Aside == 0 && !hasPinnedClients
}

// steadyShares returns the proportions in which equally near regions divide a cell, or nil unless all usable regions are pooled
// and one has an anchor. Unlike capacity after shedding, and unlike learned slots, they do not change with the load.
func steadyShares(supply []Supply, usable []bool) []int64 {
	var anySticky, anyLearned bool
	for i := range supply {
		if usable[i] && !supply[i].pooled {
			return nil
		}
		anySticky = anySticky || usable[i] && supply[i].stickyShare > 0
		anyLearned = anyLearned || usable[i] && supply[i].hasLearnedSlots
	}
	if !anySticky {
		return nil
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

// keepClients raises the limits of pooled regions, once f has assigned each cell to its nearest regions.
//
// A region keeps the load that its anchor allows: in a large fleet, at most what it and its nearest targets can serve. It also
// keeps more of its excess as the whole fleet overflows: moving a flood would only make other regions' clients wait.
func (p *planner) keepClients(s *Service, f *flow, limits []microSlots) {
	var usable []int
	var slots microSlots
	for r, ok := range f.usable {
		if ok {
			usable = append(usable, r)
			slots += f.slots[r]
		}
	}
	flooding := ramp(mulDiv(int64(sum(f.load)), million, max(1, int64(slots))), million, floodLevel)
	for r, ok := range f.usable {
		if !ok || !s.Supply[r].pooled || f.load[r] <= limits[r] {
			continue
		}
		anchored := min(f.load[r], limits[r]+s.Supply[r].forwarded(f.slots[r]))
		if anchored > limits[r] && len(usable)-1 > maxSpillTargets {
			anchored = min(anchored, f.slots[r]+p.spareNear(r, usable, f))
		}
		limits[r] = max(anchored, limits[r]+(f.load[r]-limits[r]).part(flooding))
	}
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
