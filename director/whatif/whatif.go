// Package whatif describes a running fleet to [regionloss.Judge], for What if, the alert and the check before a drain. It
// performs no I/O.
package whatif

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/sizing/peaks"
	"github.com/rhumb-lb/rhumb/internal/sizing/podspeed"
	"github.com/rhumb-lb/rhumb/internal/sizing/regionloss"
	"github.com/rhumb-lb/rhumb/internal/sizing/requirements"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
)

// chance is the number of requests by which the running ones may exceed the slots.
const chance = 4

// Loads holds each model's measured load. It lacks those that have not been measured yet.
type Loads = map[core.ModelName]peaks.Load

// level selects the load to judge.
type level func(peaks.Load) peaks.Load

func atPresent(l peaks.Load) peaks.Load { return l }

// caseOf describes a model in the regions that t uses, without those that are lost. The requests that run now must fit at
// either level.
func caseOf(t *director.Table, in *director.Inputs, loads Loads, at level, m core.ModelName, lost []string) *regionloss.Case {
	m = leaderOf(t, in, m)
	load, isMeasured := loads[m]
	load = at(load)
	c := &regionloss.Case{Model: string(m), Rate: load.Rate, Contexts: load.ContextTokens, Uses: WithHosts(load.Uses, t, in, m), Lost: lost}
	c.Unrecorded = load.Unrecorded
	c.Guesses = load.Guesses
	c.Objective = load.Objective.Seconds()
	c.Variation = math.Expm1(math.Pow(max(load.Shape.Prompt.Sigma, load.Shape.Answer.Sigma), 2))
	if !isMeasured {
		c.Guesses = []string{"its load has not been measured yet"}
	}
	var running, room float64
	quickest := shortestServiceTime(in, m)
	for i, have := range t.Services[m].Supply {
		region := &in.Snapshot.Regions()[i]
		status := region.Model(m)
		if status == nil || have.Tier == director.Silent {
			continue
		}
		running += slots(have.Lasting)
		// A backlog is left out, and a slow region's requests need fewer slots in a quick one.
		c.Running += slots(min(have.Lasting, status.Slots)) * quickest / max(quickest, float64(status.Residence))
		if have.Tier == director.Fit && !slices.Contains(lost, string(region.ID)) {
			remaining := regionOf(string(region.ID), status, &load)
			room += remaining.Slots.Known
			c.Regions = append(c.Regions, remaining)
		}
	}
	c.Running -= chance
	if len(c.Regions) == 0 {
		c.Uses = nil // a region in hold-down still serves
		c.Evidence = append(c.Evidence, regionloss.Finding{Outcome: regionloss.Unproven, Reason: "no healthy region would be left for " + mark.Name(c.Model)})
	}
	if running-chance > room && c.Running <= room { // rates lag by seconds, so requests that have just arrived must fit too
		reason := fmt.Sprintf("%.0f requests for %s run or wait now, and the remaining pods have proven %.0f slots", running, mark.Name(m), room)
		c.Evidence = append(c.Evidence, regionloss.Finding{Outcome: regionloss.Unproven, Reason: reason})
	}
	return c
}

func regionOf(name string, status *core.ModelStatus, load *peaks.Load) regionloss.Region {
	proven, isLimit := peaks.ProvenSlots(status)
	out := regionloss.Region{
		Name:        name,
		Pods:        status.Pods.Taking(),
		Slots:       regionloss.Amount{Known: slots(proven), Unproven: !isLimit},
		Throughput:  regionloss.Amount{Unproven: true},
		CacheTokens: regionloss.Amount{Known: float64(status.CacheTokens), Unproven: status.CacheTokens == 0},
		ProvenCache: float64(peaks.ProvenCache(status)),
	}
	at, found := slices.BinarySearchFunc(load.Pools, name, func(p peaks.Pool, id string) int { return cmp.Compare(p.Region, id) })
	if !found {
		return out
	}
	p := &load.Pools[at]
	out.Throughput = regionloss.Amount{Known: p.Throughput, Unproven: p.MayCarryMore(), Ceiling: p.Ceiling}
	out.IsShared = p.Shared
	out.Running = float64(p.Pods) * p.Slots
	if p.Speed != nil {
		const nearlyAll = 0.995
		awaited := 1.0 // tokens
		if load.Shape.Streams < nearlyAll {
			awaited = load.Shape.Answer.P99()
		}
		out.FirstToken = podspeed.Seconds(*p.Speed, load.Shape.Prompt.P99(), awaited, p.Slots)
	}
	return out
}

func slots(milli core.MilliSlots) float64 { return float64(milli) / float64(core.Slots(1)) }

// shortestServiceTime returns that of a model's quickest region, in microseconds, and at least 1.
func shortestServiceTime(in *director.Inputs, m core.ModelName) float64 {
	var shortest core.Micros
	for _, r := range in.Snapshot.Regions() {
		if status := r.Model(m); status != nil && status.Residence > 0 {
			shortest = min(cmp.Or(shortest, status.Residence), status.Residence)
		}
	}
	return float64(max(1, shortest))
}

// leaderOf returns the model whose pods serve m.
func leaderOf(t *director.Table, in *director.Inputs, m core.ModelName) core.ModelName {
	for _, r := range in.Snapshot.Regions() {
		if status := r.Model(m); status != nil && status.Follows != "" && t.Services[status.Follows] != nil {
			return status.Follows
		}
	}
	return m
}

// WithHosts adds a model's hosts that restrict their regions, with their present shares. Gateways count only the
// geographies of hosts, so a host is left out if they have counted requests that need the same regions.
func WithHosts(counted []requirements.Use, t *director.Table, in *director.Inputs, m core.ModelName) []requirements.Use {
	out := slices.Clip(counted) // so that append copies it
	for _, h := range in.Hosts {
		own := t.At(h.Label).Services[m]
		if own == nil || own == t.Services[m] || len(h.Only)+len(h.Geographies) == 0 {
			continue
		}
		u := requirements.Use{Name: string(m) + "@host-" + h.Label, What: "the host " + mark.Name(h.Label), Model: string(m), Share: float64(in.Demand.Hosts[h.Label]) / 1e6}
		for i, have := range own.Supply {
			if have.Tier != director.Absent {
				u.Regions = append(u.Regions, string(t.Regions[i].ID))
			}
		}
		isCounted := len(h.Only) == 0 && slices.ContainsFunc(counted, func(c requirements.Use) bool { return c.Model == u.Model && slices.Equal(c.Regions, u.Regions) })
		if isCounted || len(u.Regions) == 0 {
			continue
		}
		out = append(out, u)
		if plain := slices.IndexFunc(out, func(c requirements.Use) bool { return c.Name == u.Model }); plain >= 0 {
			out[plain].Share = max(0, out[plain].Share-u.Share)
		}
	}
	return out
}

// Risk is what the worst loss of one region would do to a model at its peak, without the load that only that region can serve.
type Risk struct {
	// Shortfall is the load, in slots, for which there is certainly no room.
	Shortfall float64
	// IsUnproven means that the pods have not shown whether they have room. It is unset if they certainly have none.
	IsUnproven bool
}

// RiskOf returns a model's risk, for the alerts.
func RiskOf(t *director.Table, in *director.Inputs, loads Loads, m core.ModelName) (out Risk) {
	all := caseOf(t, in, loads, peaks.Load.Highest, m, nil)
	if all.Rate <= 0 && all.Running <= 0 && all.Contexts <= 0 || len(all.Regions) < 2 {
		return out
	}
	for i, lost := range all.Regions {
		c := *all
		c.Lost = []string{lost.Name}
		c.Regions = slices.Delete(slices.Clone(all.Regions), i, i+1)
		c.Objective = 0 // a drill settles a close call, but that would not end the alert
		worst := regionloss.Judge(&c).Load
		out.IsUnproven = out.IsUnproven || worst.Outcome == regionloss.Unproven
		if at := slices.IndexFunc(c.Regions, func(r regionloss.Region) bool { return r.Name == worst.AddIn }); at >= 0 {
			strength, _ := c.Strength(&c.Regions[at])
			out.Shortfall = max(out.Shortfall, worst.Excess/strength*c.Regions[at].Slots.Known)
		}
	}
	out.IsUnproven = out.IsUnproven && out.Shortfall == 0
	return out
}

// Basis names the load for which a model's verdict is given. It is empty until that has been measured.
func Basis(loads Loads, m core.ModelName) string {
	switch load, isMeasured := loads[m]; {
	case !isMeasured:
		return ""
	case load.Peak != nil:
		return fmt.Sprintf("This verdict is for the recorded peak of the last 7 days: %.1f requests a second, on %s.",
			load.Peak.Rate, load.Peak.At.UTC().Format("2006-01-02 at 15:04 MST"))
	case load.Rate > 0:
		return fmt.Sprintf("This verdict is for the present %.1f requests a second, which exceed any recorded peak of the last 7 days.", load.Rate)
	default:
		return "This verdict is for the requests that run now, because no peak is recorded in the last 7 days."
	}
}
