package director

import (
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// apexService plans a name that stands for all models: the zone's own name if h is nil, and otherwise that host.
//
// Any gateway forwards what it cannot serve, so each cell starts where an idle fleet would send it. It moves from there
// only as the plans of the models that it uses call for; see [cellSplit].
func (p *planner) apexService(t *Table, h *Host) *Service {
	supply := p.apexSupply(t)
	if h != nil {
		supply = p.restrict(h, supply)
		t = t.hosts[h.Label]
	}
	s := p.newService(core.Apex, supply, h)
	if s.best() == Absent {
		return s
	}
	idle := p.idleFlow(s)
	plans := p.modelPlans(t)
	counted := p.countedUses(plans)
	ranked := p.rank(s, idle.cost)
	for c := range p.in.Cells {
		requests := counted[p.in.Cells[c].ID.OfMany()]
		if staysPut(c, requests, plans, idle.x[c]) {
			s.rows[c] = p.newRow(s, c, idle.x[c], &idle, ranked[c])
			continue
		}
		split := cellSplit{cell: c, start: inMillionths(idle.x[c]), usable: idle.usable, cost: idle.cost[c]}
		split.follow(usesOf(c, requests, plans, split.start))
		s.rows[c] = p.newRow(s, c, split.shares, &idle, ranked[c])
		s.rows[c].moved = split.moved
		s.rows[c].exploreTo = split.exploration(&s.rows[c])
	}
	s.ttl = p.shortestTTL(t)
	return s
}

// staysPut reports whether all models that a cell may use keep it in the one region where it starts. Most cells do, and
// need no [cellSplit].
func staysPut(cell int, requests map[*modelPlan]int64, plans []*modelPlan, start []part) bool {
	return len(start) == 1 && !slices.ContainsFunc(plans, func(m *modelPlan) bool {
		r := &m.service.rows[cell]
		stays := r.pure && int(r.buckets[0]) == start[0].Region && r.exploreTo == 0
		return !stays && requests[m]+m.activityIn(start) > 0
	})
}

// idleFlow returns the split of a service without load. It reflects distance, the regions' health and operators' rules.
func (p *planner) idleFlow(s *Service) flow {
	idle := Service{Model: s.Model, pinned: s.pinned, host: s.host}
	for _, have := range s.Supply {
		idle.Supply = append(idle.Supply, Supply{
			Tier: have.Tier, Capacity: have.Capacity, Failing: have.Failing, Aside: have.Aside, stillServes: have.stillServes,
			pooled: have.pooled, stickyShare: have.stickyShare, pods: have.pods, hasLearnedSlots: have.hasLearnedSlots,
		})
	}
	f := p.flow(&idle, s.best(), nil)
	f.start()
	f.applyWeights(p.weights)
	return f
}

// apexSupply returns each region's supply summed over its models. A region is failing or held down only as far as all its
// models are.
func (p *planner) apexSupply(t *Table) []Supply {
	out := make([]Supply, len(p.regions))
	models := t.Models()
	for i := range out {
		all := p.summedSupply(t, models, i)
		var failing, aside []core.Permille
		for _, m := range models {
			have := &t.Services[m].Supply[i]
			all.Home += have.Home
			all.Given += have.Given
			all.Planned += have.Planned
			if have.Tier <= Shaky {
				failing, aside = append(failing, have.Failing), append(aside, have.Aside)
				all.hasTroubledModel = all.hasTroubledModel || !have.untroubled()
				all.pooled = all.pooled || have.pooled
				all.stickyShare = max(all.stickyShare, have.stickyShare)
				all.usesCaches = all.usesCaches || have.usesCaches
				all.conversing = append(all.conversing, have.conversing...)
			}
		}
		if all.hasTroubledModel {
			all.stickyShare = 0
		}
		if len(failing) > 0 {
			all.Failing, all.Aside = slices.Min(failing), slices.Min(aside)
		}
		out[i] = all
	}
	return out
}

// summedSupply sums a region's models. Slots of a pool that serves several models count once. Times to first token
// are averaged over the fleet's mix of requests.
func (p *planner) summedSupply(t *Table, models []core.ModelName, i int) Supply {
	out := Supply{Tier: Absent}
	pools := map[uint64]core.MilliSlots{}
	var requests int64
	for _, m := range models {
		requests += min(p.base.Demand.Mix[m], maxCellCount)
	}
	for _, m := range models {
		have := t.Services[m].Supply[i]
		weight := min(p.base.Demand.Mix[m], maxCellCount)
		out.TTFT += core.Micros(mulDiv(int64(have.TTFT), weight, max(1, requests)))
		out.Slowdown += core.Micros(mulDiv(int64(have.Slowdown), weight, max(1, requests)))
		out.Tier = min(out.Tier, have.Tier)
		out.stillServes = out.stillServes || have.stillServes
		out.pods += have.pods
		out.hasLearnedSlots = out.hasLearnedSlots || have.hasLearnedSlots
		out.Load += have.Load
		out.Lasting += have.Lasting
		out.lull += have.lull
		out.Wait = max(out.Wait, have.Wait)
		out.Residence = max(out.Residence, have.Residence)
		if ms := p.regions[i].Model(m); ms != nil && have.Capacity > pools[ms.PoolID] {
			out.Capacity += have.Capacity - pools[ms.PoolID]
			pools[ms.PoolID] = have.Capacity
		}
	}
	return out
}
