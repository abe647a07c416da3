// Package survival decides whether the regions that remain can carry a model's load. It compares requests per second
// with what their pods have proven, because fuller pods generate more slowly. It performs no I/O.
package survival

import (
	"cmp"
	"math"
	"slices"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/internal/sizing"
	"github.com/rhumb-lb/rhumb/internal/peaks"
	"github.com/rhumb-lb/rhumb/internal/podspeed"
	"github.com/rhumb-lb/rhumb/regions"
)

// HowToProve is the remedy for a verdict that is unproven.
const HowToProve = "A game day (rhumb drill run --target) or a load test that fills the pods shows what they can carry."

// Loads holds each model's measured load. It lacks those that have not been measured yet.
type Loads = map[regions.ModelName]peaks.Load

// Verdict says whether a load fits. If neither Fits nor Excess is set, that is unproven.
type Verdict struct {
	Fits bool
	// Excess is the fraction of the load for which there is certainly no room. AddPods in AddIn would make room.
	Excess  float64
	AddPods int
	AddIn   regions.ID
	// Guessed means that the slots of a remaining region are a guess, so that a plan which exceeds them proves nothing.
	Guessed bool
}

// Judge returns the verdict for a model in the regions that t uses, without those that are lost.
func Judge(t *director.Table, in *director.Inputs, loads Loads, m regions.ModelName, lost ...regions.ID) Verdict {
	load, isMeasured := loads[leaderOf(in, m)]
	least := make([]float64, len(t.Regions))
	most := make([]float64, len(t.Regions))
	var out Verdict
	var smallest *peaks.Pool
	var running, slots regions.MilliSlots
	for i, have := range t.Services[m].Supply {
		region := &in.Snapshot.Regions()[i]
		if have.Tier != director.Silent {
			running += have.Lasting
		}
		if have.Tier != director.Fit || slices.Contains(lost, region.ID) {
			continue
		}
		proven, isLimit := peaks.ProvenSlots(region.Model(m))
		slots += proven
		out.Guessed = out.Guessed || !isLimit
		most[i] = load.Rate
		at, found := slices.BinarySearchFunc(load.Pools, string(region.ID), func(p peaks.Pool, id string) int { return cmp.Compare(p.Region, id) })
		if !found {
			continue
		}
		pool := &load.Pools[at]
		least[i] = podspeed.Usable * pool.Throughput
		if pool.Unproven {
			continue
		}
		most[i] = least[i]
		if smallest == nil || pool.Throughput < smallest.Throughput {
			smallest = pool
		}
	}
	demand := demandOf(t, in, m, load.Rate, lost)
	rounding := load.Rate / 1e6
	if excess := demand.Unplaced(most); excess > rounding && smallest != nil {
		out.Excess = excess / load.Rate
		out.AddIn = regions.ID(smallest.Region)
		out.AddPods = int(math.Ceil(excess * float64(smallest.Pods) / podspeed.Usable / smallest.Throughput))
	}
	// Rates lag by seconds, so requests that have just arrived must fit too, unless they are few enough to be chance.
	const chance = 4
	hasSlots := running <= slots+regions.Slots(chance)
	out.Fits = isMeasured && hasSlots && demand.Unplaced(least) <= rounding
	return out
}

// leaderOf returns the model whose pods serve m.
func leaderOf(in *director.Inputs, m regions.ModelName) regions.ModelName {
	for _, r := range in.Snapshot.Regions() {
		if status := r.Model(m); status != nil && status.Follows != "" {
			return status.Follows
		}
	}
	return m
}

// demandOf divides a rate among the model's hosts. It leaves out what only lost regions may serve.
func demandOf(t *director.Table, in *director.Inputs, m regions.ModelName, rate float64, lost []regions.ID) *sizing.Demand {
	var demand sizing.Demand
	add := func(s *director.Service, rate float64) {
		var allowed []int
		for i, have := range s.Supply {
			if have.Tier != director.Absent && !slices.Contains(lost, t.Regions[i].ID) {
				allowed = append(allowed, i)
			}
		}
		demand.Add(allowed, rate)
	}
	rest := rate
	for _, h := range in.Hosts {
		if own := t.At(h.Label).Services[m]; own != nil && own != t.Services[m] {
			part := min(rest, rate*float64(in.Demand.Hosts[h.Label])/1e6)
			add(own, part)
			rest -= part
		}
	}
	add(t.Services[m], rest)
	return &demand
}

// Shortfall returns the load of a model for which there is certainly no throughput after the worst loss of one region.
func Shortfall(t *director.Table, in *director.Inputs, loads Loads, m regions.ModelName) (slots float64) {
	load := loads[m]
	for _, lost := range load.Pools {
		v := Judge(t, in, loads, m, regions.ID(lost.Region))
		for _, p := range load.Pools {
			if p.Region == string(v.AddIn) {
				slots = max(slots, v.Excess*load.Rate/p.Throughput*p.Slots*float64(p.Pods))
			}
		}
	}
	return slots
}
