package director

import (
	"cmp"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// A region is pooled for a model if its gateways send each request to the region that will finish it soonest; see package
// soonest. Directors can then leave more clients in the region than it can serve, and its gateways forward the excess. That is
// better for conversations, because only those gateways know where each one is cached. The region's sticky share
// ([core.ModelStatus.StickyShare]) is the share of its clients' load that the plan may leave to be forwarded. The rest must fit
// in the region. If it does not, directors move clients by DNS, which spares their requests a hop.

// floodLevel is the utilization of the whole fleet, in millionths and including queued requests, from which the plan moves no
// clients out of a pooled region.
const floodLevel = 1_500_000

// markPooled sets each region's part in forwarding a model's requests. A healthy region is a helper unless it is slow, so other
// regions may send it requests just to finish them sooner. It seeks help if its gateways can forward cheaply. A region that does
// both is pooled, provided that there is another helper. markPooled also records the sticky shares, and the client networks that
// should stay with their conversations.
func (p *planner) markPooled(m core.ModelName, supply []Supply) {
	if p.isDirected(m) {
		return
	}
	var helpers []*Supply
	for i := range supply {
		have := &supply[i]
		if !p.isSound(i, have) {
			continue
		}
		have.seeksHelp = have.status.CanForward
		if have.helps = have.Slowdown == 0; have.helps {
			have.conversing = have.status.Conversing.All()
			helpers = append(helpers, have)
		}
	}
	for _, have := range helpers {
		if have.pooled = have.seeksHelp && len(helpers) > 1; !have.pooled {
			continue
		}
		have.stickyShare = have.status.StickyShare
		if have.stickyShare == core.Whole {
			have.conversing = nil // all of its clients stay anyway
		}
	}
}

// forwarded returns the most load beyond the given capacity that the plan leaves in a region, for its gateways to forward.
func (s *Supply) forwarded(capacity microSlots) microSlots {
	return microSlots(mulDiv(int64(capacity), int64(s.stickyShare), int64(max(1, core.Whole-s.stickyShare))))
}

// MostKept returns the load beyond which directors move clients out of a region.
func (s *Supply) MostKept() core.MilliSlots {
	return s.Target() + s.forwarded(micro(s.Capacity)).milli()
}

// keepsClients reports whether the plan gives a region all the clients that are nearest to it.
func (s *Supply) keepsClients() bool { return s.Given >= s.Home }

// isDirected reports whether an operator's pin, weight or rule decides where some of a model's clients go. A gateway cannot tell
// which requests those are, so it must not move any merely to make it faster. Geographies and a request's AllowedRegions do not
// count here, because gateways enforce them.
func (p *planner) isDirected(m core.ModelName) bool {
	hasRules := func(h Host) bool {
		return (h.Model == m || h.Model == core.Apex) && h.Policy != nil
	}
	isWeighted := func(weight core.Permille) bool { return weight != core.Whole }
	return p.overrides.Pinned(m) != nil || slices.ContainsFunc(p.weights, isWeighted) || slices.ContainsFunc(p.in.Hosts, hasRules)
}

// isSound reports whether a region is fully healthy for the model and has no clients pinned to it, so that only load or slowness
// would move requests away from it.
func (p *planner) isSound(region int, have *Supply) bool {
	if have.Tier != Fit {
		return false
	}
	place := &p.places[region]
	isReady := place.Verdict.State == Ready && place.Verdict.Confidence == core.Whole && place.Verdict.Aside == 0
	hasPinnedClients := slices.ContainsFunc(p.overrides.Clients(), func(pin override.Override) bool { return pin.Region == place.ID })
	return isReady && have.Failing == 0 && have.Aside == 0 && !hasPinnedClients
}

// steadyShares returns the proportions in which equally near regions divide a cell's clients. It returns nil unless all usable
// regions are pooled and one has a sticky share. Unlike capacity after shedding, and unlike learned slots, these proportions do
// not change with the load, so clients stay where their conversations are cached.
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

// keepClients raises the load limits of pooled regions, so that fewer of their clients are moved by DNS. Call it once f has
// assigned each cell to its nearest regions.
//
// A region keeps the load that its sticky share allows. In a large fleet, that is at most what it and its nearest spillover
// targets can serve. It also keeps more of its excess the more the whole fleet is overloaded, because moving that load would only
// make other regions' clients wait.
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
		sticky := min(f.load[r], limits[r]+s.Supply[r].forwarded(f.slots[r]))
		if sticky > limits[r] && len(usable)-1 > maxSpillTargets {
			sticky = min(sticky, f.slots[r]+p.spareNear(r, usable, f))
		}
		limits[r] = max(sticky, limits[r]+(f.load[r]-limits[r]).part(flooding))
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
