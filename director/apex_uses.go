package director

import (
	"cmp"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// modelPlan is one model's plan, as the apex needs it.
type modelPlan struct {
	service *Service
	flow    *flow
	// hasPods is set for the regions that have pods for the model, working or not. The others only forward its requests.
	hasPods []bool
	// room is the load that each region can still take beyond the model's plan.
	room        []microSlots
	serviceTime core.Micros
	activity    int64 // recent and running requests in the whole fleet
}

// modelPlans returns the plans of t's models, in order.
func (p *planner) modelPlans(t *Table) []*modelPlan {
	var out []*modelPlan
	for _, m := range t.Models() {
		s := t.Services[m]
		f := p.flows[s]
		if f == nil { // no region has the model
			continue
		}
		plan := &modelPlan{service: s, flow: f, hasPods: make([]bool, len(s.Supply)), room: roomBeyondPlan(s, f)}
		plan.activity = min(p.base.Demand.Mix[m], maxCellCount)
		for i, have := range s.Supply {
			status := p.regions[i].Model(m)
			plan.hasPods[i] = status != nil && status.Pods != core.PodCounts{}
			plan.serviceTime = max(plan.serviceTime, have.Residence)
			plan.activity += int64(have.Load / core.Slots(1))
		}
		out = append(out, plan)
	}
	return out
}

// roomBeyondPlan returns the load that each region could take in addition to a model's plan. Its nearest clients come
// first. Deviations are left out, since the clients that use this room cause one.
func roomBeyondPlan(s *Service, f *flow) []microSlots {
	room := make([]microSlots, len(s.Supply))
	for r, have := range s.Supply {
		if f.usable[r] && f.reserved[r] == 0 && have.Slowdown == 0 {
			room[r] = max(0, f.cap[r].part(supplyTarget)-max(f.load[r], f.home[r])-f.hostLoad[r])
		}
	}
	return room
}

// use is one cell's use of one model.
type use struct {
	*modelPlan
	// counted is the model's share of the cell's requests, in millionths. If the cell has sent few, these shares leave a
	// rest, and estimated includes the model's part of that.
	counted, estimated int64
	planned            []part // the cell's split in the model's plan, in millionths
}

// work returns a number in proportion to the slots that the requests hold.
func (u *use) work() int64 { return u.estimated * int64(u.serviceTime) }

// countedUses returns the models for which each cell has sent requests. A cell includes its networks that are routed
// apart, since they share its resolvers.
func (p *planner) countedUses(plans []*modelPlan) map[core.CellID]map[*modelPlan]int64 {
	out := map[core.CellID]map[*modelPlan]int64{}
	for _, plan := range plans {
		for id, n := range p.base.Demand.Uses[plan.service.Model] {
			cell := id.OfMany()
			if out[cell] == nil {
				out[cell] = map[*modelPlan]int64{}
			}
			out[cell][plan] += min(n, maxCellCount)
		}
	}
	return out
}

// usesOf returns the models that a cell uses, by descending work. As far as it has sent fewer than minCellRequests,
// it is assumed to use the active models of the regions where it starts, and no others.
func usesOf(cell int, requests map[*modelPlan]int64, plans []*modelPlan, start []part) []use {
	var sent, activity int64
	for _, plan := range plans {
		sent += requests[plan]
		activity += plan.activityIn(start)
	}
	all := max(sent, minCellRequests)
	rest := mulDiv(all-sent, million, all)
	var out []use
	for _, plan := range plans {
		u := use{modelPlan: plan, counted: mulDiv(requests[plan], million, all)}
		u.estimated = u.counted + mulDiv(rest, plan.activityIn(start), max(1, activity))
		if u.estimated > 0 {
			u.planned = inMillionths(plan.flow.x[cell])
			out = append(out, u)
		}
	}
	slices.SortStableFunc(out, func(a, b use) int {
		return cmp.Or(cmp.Compare(b.work(), a.work()), cmp.Compare(b.estimated, a.estimated))
	})
	return out
}

// activityIn returns the model's activity if it has pods in any region of a split, and otherwise 0.
func (m *modelPlan) activityIn(split []part) int64 {
	if slices.ContainsFunc(split, func(x part) bool { return m.hasPods[x.Region] }) {
		return m.activity
	}
	return 0
}
