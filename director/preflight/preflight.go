// Package preflight predicts the effect of an override by planning with it, and estimates how long a drain takes.
// It does no I/O.
package preflight

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// Strain is a predicted overload of a model in a region. If Region is empty, the model or host would have only
// drained regions left.
type Strain struct {
	Region            core.RegionID
	Model             core.ModelName
	Host              string
	Planned, Capacity core.MilliSlots
}

// String formats the overload as a warning for operators.
func (s Strain) String() string {
	switch {
	case s.Host != "":
		return fmt.Sprintf("no region would be left for the host %s: its clients would still go to drained regions", s.Host)
	case s.Region == "":
		return fmt.Sprintf("no region would be left for %s: its clients would still go to drained regions", s.Model)
	case s.Capacity == 0:
		return fmt.Sprintf("%s would receive requests for %s but has no capacity for it", s.Region, s.Model)
	default:
		return fmt.Sprintf("%s would be at %d %% of its capacity for %s", s.Region, (100*s.Planned+s.Capacity/2)/s.Capacity, s.Model)
	}
}

// maxTexts is the number of warnings that [Text] spells out.
const maxTexts = 10

// Text joins the warnings into one line.
func Text(all []Strain) string {
	var out []string
	for _, s := range all[:min(len(all), maxTexts)] {
		out = append(out, s.String())
	}
	if more := len(all) - maxTexts; more > 0 {
		out = append(out, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(out, "; ")
}

// Baseline is a plan against which several sets of overrides can be tried.
type Baseline struct {
	// Table is the plan without new overrides, once traffic has followed it.
	Table *director.Table
	in    director.Inputs
}

// NewBaseline plans with the inputs of the last plan.
func NewBaseline(in director.Inputs, now time.Time) *Baseline { return &Baseline{plan(in, now), in} }

// Try returns the plan with the overrides, and the overloads that they would cause or worsen.
func (b *Baseline) Try(orders ...override.Override) (*director.Table, []Strain) {
	in, before := b.in, b.Table
	orders = slices.Clone(orders)
	for i := range orders {
		orders[i].Over = 0 // evaluate the end of the ramp
	}
	in.Overrides = slices.Concat(in.Overrides, orders)
	after := plan(in, before.Made)
	var out []Strain
	for i := range in.Hosts {
		h := &in.Hosts[i]
		was, is := before.At(h.Label).Services[h.Model], after.At(h.Label).Services[h.Model]
		if was != nil && is != nil && is.Barred && !was.Barred {
			out = append(out, Strain{Host: h.Label})
		}
	}
	for _, m := range after.Models() {
		was, is := before.Services[m], after.Services[m]
		if is.Barred && !was.Barred {
			out = append(out, Strain{Model: m})
			continue
		}
		then, now := Loads(before, was), Loads(after, is)
		for i, have := range is.Supply {
			if now[i] > have.Capacity && now[i] > then[i] {
				out = append(out, Strain{Region: after.Regions[i].ID, Model: m, Planned: now[i], Capacity: have.Capacity})
			}
		}
	}
	return after, out
}

// Pinned returns the overloads caused by pinning clients to a region. from is the fraction of each model's
// requests that the pin would move there.
func Pinned(in director.Inputs, now time.Time, to core.RegionID, from map[core.ModelName]float64) []Strain {
	var out []Strain
	t := plan(in, now)
	at := slices.IndexFunc(t.Regions, func(p director.Place) bool { return p.ID == to })
	for _, m := range t.Models() {
		s := t.Services[m]
		if at < 0 || s.Supply[at].Tier != director.Fit { // pins do not apply to an unhealthy region
			continue
		}
		all, have := core.MilliSlots(0), Loads(t, s)
		for _, x := range have {
			all += x
		}
		more, most := core.MilliSlots(float64(all)*from[m]), s.Supply[at].Capacity
		if have[at]+more > most && more > 0 {
			out = append(out, Strain{Region: to, Model: m, Planned: have[at] + more, Capacity: most})
		}
	}
	return out
}

// Loads returns each region's planned load. If an operator has frozen the plan, its loads are out of date, so they
// are scaled to add up to the current total load.
func Loads(t *director.Table, s *director.Service) []core.MilliSlots {
	out := make([]core.MilliSlots, len(s.Supply))
	var then, now core.MilliSlots
	for i, have := range s.Supply {
		out[i] = have.Planned
		then, now = then+have.Planned, now+have.Now
	}
	if t.Orders.Frozen() == nil || then == 0 {
		return out
	}
	for i := range out {
		out[i] = core.MilliSlots(float64(out[i]) * float64(now) / float64(then))
	}
	return out
}

func plan(in director.Inputs, now time.Time) *director.Table {
	in.Verdicts, in.Settled = director.Judge(in, now), true
	t, _ := director.Plan(in, now)
	return t
}
