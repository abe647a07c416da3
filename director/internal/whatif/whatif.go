// Package whatif describes a running fleet to [regionloss.Judge], for What if, the alert and the check before a drain. It
// performs no I/O.
package whatif

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/internal/process/settingsfile"
	"github.com/rhumb-lb/rhumb/internal/sizing/peaks"
	"github.com/rhumb-lb/rhumb/internal/sizing/regionloss"
	"github.com/rhumb-lb/rhumb/internal/sizing/requirements"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
	"github.com/rhumb-lb/rhumb/internal/text/shell"
	"github.com/rhumb-lb/rhumb/regions"
)

// HowToProve returns the remedy for a verdict that is unproven.
func HowToProve(m regions.ModelName) string {
	return "To find what the pods can carry, run rhumb drill load " + shell.Word(string(m)) + "."
}

// HowToProveCaches is the remedy for a verdict that is unproven because of the caches.
const HowToProveCaches = "Conversations prove the size of the caches as they fill them, and so does rhumb drill load --caches. " +
	"If you know how many tokens one pod keeps, set the model's cache_tokens in " + settingsfile.OfModels + "."

// HowToRecord is the remedy for a verdict that is unproven only because some requests were not counted.
const HowToRecord = "Upgrade all agents. What if then needs 7 days of their records; a drill can be exported sooner, with a shorter --since."

// chance is the number of requests by which the running ones may exceed the slots.
const chance = 4

// Loads holds each model's measured load. It lacks those that have not been measured yet.
type Loads = map[regions.ModelName]peaks.Load

// caseOf describes a model in the regions that t uses, without those that are lost.
func caseOf(t *director.Table, in *director.Inputs, loads Loads, m regions.ModelName, lost []string) *regionloss.Case {
	m = leaderOf(t, in, m)
	load, isMeasured := loads[m]
	c := &regionloss.Case{Model: string(m), Rate: load.Rate, Contexts: load.ContextTokens, Uses: WithHosts(load.Uses, t, in, m), Lost: lost}
	c.Unrecorded = load.Unrecorded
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
			remaining := regionOf(string(region.ID), status, load.Pools)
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

func regionOf(name string, status *regions.ModelStatus, pools []peaks.Pool) regionloss.Region {
	proven, isLimit := peaks.ProvenSlots(status)
	out := regionloss.Region{
		Name:        name,
		Pods:        status.Pods.Taking(),
		Slots:       regionloss.Amount{Known: slots(proven), Unproven: !isLimit},
		Throughput:  regionloss.Amount{Unproven: true},
		CacheTokens: regionloss.Amount{Known: float64(status.CacheTokens), Unproven: status.CacheTokens == 0},
		ProvenCache: float64(peaks.ProvenCache(status)),
	}
	if at, found := slices.BinarySearchFunc(pools, name, func(p peaks.Pool, id string) int { return cmp.Compare(p.Region, id) }); found {
		out.Throughput = regionloss.Amount{Known: pools[at].Throughput, Unproven: pools[at].Unproven}
	}
	return out
}

func slots(milli regions.MilliSlots) float64 { return float64(milli) / float64(regions.Slots(1)) }

// shortestServiceTime returns that of a model's quickest region, in microseconds, and at least 1.
func shortestServiceTime(in *director.Inputs, m regions.ModelName) float64 {
	var shortest regions.Micros
	for _, r := range in.Snapshot.Regions() {
		if status := r.Model(m); status != nil && status.Residence > 0 {
			shortest = min(cmp.Or(shortest, status.Residence), status.Residence)
		}
	}
	return float64(max(1, shortest))
}

// leaderOf returns the model whose pods serve m.
func leaderOf(t *director.Table, in *director.Inputs, m regions.ModelName) regions.ModelName {
	for _, r := range in.Snapshot.Regions() {
		if status := r.Model(m); status != nil && status.Follows != "" && t.Services[status.Follows] != nil {
			return status.Follows
		}
	}
	return m
}

// WithHosts adds a model's hosts that restrict their regions, with their present shares. Gateways count only the
// geographies of hosts, so a host is left out if they have counted requests that need the same regions.
func WithHosts(counted []requirements.Use, t *director.Table, in *director.Inputs, m regions.ModelName) []requirements.Use {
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

// Shortfall returns the load of a model, in slots, for which there is certainly no room after the worst loss of one region.
func Shortfall(t *director.Table, in *director.Inputs, loads Loads, m regions.ModelName) (most float64) {
	all := caseOf(t, in, loads, m, nil)
	if all.Rate <= 0 && all.Running <= 0 && all.Contexts <= 0 {
		return 0
	}
	for i, lost := range all.Regions {
		c := *all
		c.Lost = []string{lost.Name}
		c.Regions = slices.Delete(slices.Clone(all.Regions), i, i+1)
		worst := regionloss.Judge(&c).Load
		if at := slices.IndexFunc(c.Regions, func(r regionloss.Region) bool { return r.Name == worst.AddIn }); at >= 0 {
			strength, _ := c.Strength(&c.Regions[at])
			most = max(most, worst.Excess/strength*c.Regions[at].Slots.Known)
		}
	}
	return most
}

// Basis says what a verdict on the running fleet rests on, and how that of a drill can differ.
func Basis(loads Loads, m regions.ModelName) string {
	peak := "the recorded peak"
	if rate := loads[m].PeakRate; rate > 0 {
		peak = fmt.Sprintf("the recorded peak (%.1f in the last 7 days)", rate)
	}
	return fmt.Sprintf("This verdict is for the present load of %.1f requests a second. A drill from rhumb drill export judges %s, "+
		"and also simulates latency.", loads[m].Rate, peak)
}
