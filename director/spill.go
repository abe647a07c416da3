package director

import (
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// SpillRows returns a region's spillover targets for each model, nearest first. Each target's free capacity is
// divided among the regions that may spill to it.
//
// Each target's budget (the slots that the source may use there) is based on current load and not planned load, even in
// a frozen plan. Planned load takes a TTL to arrive, and a target that has filled up by then rejects spillover itself.
func SpillRows(t *Table, latency Latency, source core.RegionID) []core.SpillRow {
	from := indexOf(t.Regions, source)
	if from < 0 || keepsLastView(t.Regions) { // rows from an outdated view must not replace those from another director
		return nil
	}
	rtt := roundTripsFrom(&t.Regions[from], t.Regions, latency)
	var out []core.SpillRow
	for _, m := range t.Models() {
		s := t.Services[m]
		row := core.SpillRow{Source: source, Model: m, Lifetime: SpillLifetime, Table: t.Hash, Leave: leave(s, from), Targets: t.targets(s, from, rtt)}
		if len(row.Targets) > maxSpillTargets {
			row.Targets, row.Further = row.Targets[:maxSpillTargets:maxSpillTargets], row.Targets[maxSpillTargets:]
			for i := range row.Further {
				row.Further[i].Endpoint = core.Endpoint{}
			}
		}
		t.describeTargets(s, from, rtt, row.Targets)
		out = append(out, row)
	}
	return out
}

// roundTripsFrom returns the RTT from one region to each of places.
func roundTripsFrom(from *Place, places []Place, latency Latency) []core.Micros {
	cell := core.Cell{ID: core.CellAt(from.ID), Location: from.Location, Known: true}
	rtt := make([]core.Micros, len(places))
	for i, p := range places {
		rtt[i], _ = latency.RTT(cell, p.ID, p.Location)
	}
	return rtt
}

// describeTargets adds the figures by which a gateway compares its targets. The rows of an idle model get none, so that they
// stay small and unchanged.
func (t *Table) describeTargets(s *Service, from int, rtt []core.Micros, targets []core.SpillTarget) {
	if !slices.ContainsFunc(s.Supply, func(have Supply) bool { return have.Now > 0 && have.Tier != Silent }) {
		return
	}
	for i := range targets {
		to := indexOf(t.Regions, targets[i].Region)
		m := s.Supply[to].status
		if m == nil || m.Follows != "" { // the entry is derived from another model's, and has no request counts
			continue
		}
		targets[i].RTT = rtt[to]
		targets[i].IsHelper = s.Supply[from].seeksHelp && s.Supply[to].helps
		targets[i].Status = &core.ModelStatus{
			Name: m.Name, Pods: core.PodCounts{Ready: m.Pods.Ready, Warming: m.Pods.Warming},
			Slots: m.Slots - s.doubtfulSlots(from, to), Failing: m.Failing,
			InFlight: min(m.InFlight, maxSequences), Queued: min(m.Queued-min(m.Queued, m.LowQueued), maxSequences),
			Wait: m.Wait, TTFT: m.TTFT, Residence: m.Residence, Speed: m.Speed,
			CacheTokens: m.CacheTokens, ContextTokens: m.ContextTokens, NewcomerTokens: m.NewcomerTokens, HeldBack: m.HeldBack,
		}
	}
}

// lastResortCost is added to the cost of a region that takes only overflow traffic, so that it ranks after all other
// spillover targets.
const lastResortCost = 2 * maxWait

// spillShare returns the fraction of a region's free capacity that its weight allows for spillover, and whether the
// region is a last resort because it has zero weight or is in hold-down.
func (t *Table) spillShare(region int) (part core.Permille, last bool) {
	p := &t.Regions[region]
	if o := t.Orders.Weighed(p.ID); o != nil && o.Weight > 0 {
		return o.Weight, p.Verdict.Held()
	} else if o != nil {
		return core.Whole, true
	}
	return core.Whole, p.Verdict.Held()
}

// targets returns the healthy regions nearest to the source region (from), by RTT, queue wait and slowdown.
// Regions where the model is failing are listed only if the source has neither pods nor another target.
func (t *Table) targets(s *Service, from int, rtt []core.Micros) []core.SpillTarget {
	out := t.nearestTargets(s, from, rtt, func(i int) bool { return s.Supply[i].Tier == Fit && !s.Supply[i].failing() })
	if len(out) == 0 && s.Supply[from].Tier > Shaky {
		out = t.nearestTargets(s, from, rtt, func(i int) bool { return s.Supply[i].Tier == Fit })
	}
	return out
}

func (t *Table) nearestTargets(s *Service, from int, rtt []core.Micros, eligible func(region int) bool) []core.SpillTarget {
	type target struct {
		region int
		cost   core.Micros
	}
	var nearest [maxRankedTargets + 1]target // the last element is scratch space
	n, most := 0, maxSpillTargets
	if t.Regions[from].Restricted || s.Supply[from].backlog || s.followed || s.Supply[from].Tier > Shaky {
		most = maxRankedTargets
	}
	for i, have := range s.Supply {
		if i == from || !eligible(i) {
			continue
		}
		nearest[n] = target{i, rtt[i] + have.Wait + have.Slowdown}
		if _, last := t.spillShare(i); last || have.Failing > 0 || have.Aside == core.Whole {
			nearest[n].cost += lastResortCost
		}
		for j := n; j > 0 && nearest[j].cost < nearest[j-1].cost; j-- {
			nearest[j], nearest[j-1] = nearest[j-1], nearest[j]
		}
		n = min(n+1, most)
	}
	var claims core.MilliSlots
	for i := range s.Supply {
		claims += s.spillClaim(i)
	}
	var out []core.SpillTarget
	for _, to := range nearest[:n] {
		have, p := &s.Supply[to.region], &t.Regions[to.region]
		part, _ := t.spillShare(to.region)
		part = part * (core.Whole - have.Failing) / core.Whole
		free := max(0, have.Free-s.doubtfulSlots(from, to.region))
		spare := free * core.MilliSlots(part) / core.MilliSlots(core.Whole)
		spare = spare * s.spillClaim(from) / (claims - s.spillClaim(to.region))
		out = append(out, core.SpillTarget{Region: p.ID, Endpoint: p.Endpoints[0], Budget: spare})
	}
	return out
}

// doubtfulSlots returns how many of a target's estimated slots a source region should not count on. An estimate can be twice the
// true number, and the source's queued requests would fill all those slots before the pods showed their limit. The target's pods
// are therefore assumed to have as many slots as the source's, or a few more than they have been seen to run at once, so that
// larger pods are still discovered.
func (s *Service) doubtfulSlots(from, to int) core.MilliSlots {
	source, target := s.Supply[from].status, s.Supply[to].status
	if source == nil || source.Unproven || source.Pods.Taking() == 0 || target == nil || !target.Unproven {
		return 0
	}
	pods := target.Pods.Taking()
	likeSource := core.MilliSlots(mulDiv(int64(source.Slots), int64(pods), int64(source.Pods.Taking())))
	nextStep := target.Proven + target.Proven/provenStep + core.Slots(pods)
	return max(0, target.Slots-max(likeSource, nextStep))
}

// Spillover may exceed the slots that a target has been seen to run at once by 1/provenStep.
const provenStep = 8

// spillClaim returns a region's weight when a target's free capacity is divided among the regions that spill to it. A region that
// has a queue counts as much as all others together, because equal parts of a small target would be less than a slot each.
func (s *Service) spillClaim(region int) core.MilliSlots {
	if have := &s.Supply[region]; have.Tier == Fit && have.Wait.Duration() > longWait {
		return core.MilliSlots(max(1, len(s.Supply)-2))
	}
	return 1
}

// leave returns the fraction of a region's load that should reconnect elsewhere: the excess over its planned load, or everything
// if other regions are in a better tier. Without an excess the result is zero, because closing connections in only one region
// would skew load toward the others. While an operator has frozen the plan, load added since the freeze does not count as excess.
// A pooled region that keeps all its clients has no excess either, because its load includes spilled-in requests.
func leave(s *Service, source int) core.Permille {
	have := s.Supply[source]
	load := min(have.Load, have.Now)
	keep := have.Planned + have.Planned*core.MilliSlots(loadTolerance)/core.MilliSlots(core.Whole)
	switch {
	case have.Tier != s.best():
		return core.Whole
	case load <= keep, have.pooled && have.keepsClients():
		return 0
	default:
		return core.Permille(mulDiv(int64(load-keep), int64(core.Whole), int64(load)))
	}
}
