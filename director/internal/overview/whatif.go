package overview

import (
	"context"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/director/preflight"
	"github.com/rhumb-lb/rhumb/director/whatif"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/sizing/regionloss"
)

// outage is a pair of plans, with and without one region.
type outage struct {
	in            *director.Inputs
	loads         whatif.Loads
	region        int // index into the tables' regions
	before, after *director.Table
	strains       []preflight.Strain
}

// planOutage plans without a region by draining it. Once clients have moved, a drain and a loss have the same effect:
// the region's load goes to the others.
func planOutage(base *preflight.Baseline, in *director.Inputs, loads whatif.Loads, region int) *outage {
	now := base.Table.Made
	after, strains := base.Try(override.Override{
		Do: override.Drain, Region: base.Table.Regions[region].ID, At: override.Next(now, base.Table.Orders.Newest), Expires: now.Add(time.Hour),
	})
	return &outage{in: in, loads: loads, region: region, before: base.Table, after: after, strains: strains}
}

// WhatIf returns the plan without a region, which must be in the snapshot. in are the inputs of the plan made at the
// given time.
func WhatIf(in *director.Inputs, loads whatif.Loads, planned time.Time, id core.RegionID) adminapi.WhatIf {
	base := preflight.NewBaseline(*in, planned)
	o := planOutage(base, in, loads, slices.IndexFunc(base.Table.Regions, func(p director.Place) bool { return p.ID == id }))
	out := adminapi.WhatIf{Region: string(id), Planned: planned, Strains: []string{}, Models: []adminapi.ModelWhatIf{}}
	for _, s := range whatif.Try(o.before, o.after, o.strains, in, loads).Strains {
		out.Strains = append(out.Strains, s.String())
	}
	for _, m := range o.before.Models() {
		if o.before.Services[m].Supply[o.region].Tier == director.Absent {
			continue
		}
		x := adminapi.ModelWhatIf{Model: string(m), Regions: o.shifts(m)}
		x.Loss = o.loss(m, x.Regions)
		x.Flows, x.Moves, _ = flows(o.after, in, m, 0)
		out.Models = append(out.Models, x)
	}
	slices.SortStableFunc(out.Models, func(a, b adminapi.ModelWhatIf) int { return adminapi.WorstFirst(&a.Loss, &b.Loss) })
	return out
}

// Resilience plans without each region in turn, which takes as long as one plan per region. It returns nil if ctx is
// canceled first.
func Resilience(ctx context.Context, in *director.Inputs, loads whatif.Loads, planned time.Time) *adminapi.Resilience {
	base := preflight.NewBaseline(*in, planned)
	models := base.Table.Models()
	out := &adminapi.Resilience{Planned: planned, Models: make([]adminapi.ModelResilience, len(models))}
	for region := range base.Table.Regions {
		if ctx.Err() != nil {
			return nil
		}
		o := planOutage(base, in, loads, region)
		for i, m := range models {
			if usableCapacity(base.Table.Services[m], region) == 0 {
				continue
			}
			result, loss := &out.Models[i], o.loss(m, o.shifts(m))
			if loss.Fails() {
				result.Needs = append(result.Needs, loss.Region)
			}
			if result.Worst == nil || adminapi.WorstFirst(&loss, result.Worst) < 0 {
				result.Worst = &loss
			}
		}
	}
	for i, m := range models {
		result := &out.Models[i]
		result.Model, result.Survives = string(m), result.Worst != nil && result.Worst.Survives
	}
	slices.SortStableFunc(out.Models, func(a, b adminapi.ModelResilience) int { return adminapi.WorstFirst(a.Worst, b.Worst) })
	return out
}

// shifts returns the planned load of each region that has the model, before and after the outage.
func (o *outage) shifts(m core.ModelName) []adminapi.Shift {
	s := o.after.Services[m]
	before, after := preflight.Loads(o.before, o.before.Services[m]), preflight.Loads(o.after, s)
	out := []adminapi.Shift{}
	for i, have := range s.Supply {
		if have.Tier != director.Absent {
			out = append(out, adminapi.Shift{
				Region: string(o.after.Regions[i].ID), Capacity: slots(usableCapacity(s, i)), Before: slots(before[i]), After: slots(after[i]),
				Overloaded: after[i] > usableCapacity(s, i),
			})
		}
	}
	return out
}

// loss summarizes the outage for a model, and says how many pods would make up for it.
func (o *outage) loss(m core.ModelName, shifts []adminapi.Shift) adminapi.Loss {
	id := o.before.Regions[o.region].ID
	out := adminapi.Loss{Region: string(id), Unavailable: isUnavailable(o.after.Services[m]) || o.strandsHost(m)}
	var lost float64
	for _, x := range shifts {
		out.Load, out.Capacity = round(out.Load+x.After), round(out.Capacity+x.Capacity)
		if x.Region == out.Region {
			lost = x.Before
		}
	}
	if out.Unavailable {
		out.AddPods = whatif.PodsFor(o.in, lost, id, m)
		return out
	}
	verdict, advice := whatif.Judge(o.before, o.after, o.in, o.loads, m)
	out.Survives = verdict.Outcome == regionloss.Yes
	out.Reason = verdict.Reasons[0]
	out.Basis = whatif.Basis(o.loads, m)
	out.AddPods = verdict.Load.AddPods
	out.AddIn = verdict.Load.AddIn
	out.Unproven = advice.Text
	out.Commands = advice.Commands
	return out
}

// strandsHost reports whether the outage leaves a host with routing rules without a region for the model.
func (o *outage) strandsHost(m core.ModelName) bool {
	return slices.ContainsFunc(o.in.Hosts, func(h director.Host) bool {
		before, after := o.before.At(h.Label).Services[m], o.after.At(h.Label).Services[m]
		return before != nil && after != nil && !isUnavailable(before) && isUnavailable(after)
	})
}
