package onepool

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
)

var (
	fleets = flag.Uint64("fleets", 0, "compare this number of generated fleets with spillover: full")
	show   = flag.String("show", "", "print each generated fleet: classes for its users, or minutes for them over time")
	chance = flag.Bool("chance", false, "compare spillover: full with itself")
)

const (
	// In all but one fleet in rareFleets, no class is over usualRatio times as slow as its yardstick. In none is it over worstRatio.
	usualRatio = 1.15
	worstRatio = 1.5
	rareFleets = 50

	// A fleet with a class over doubtfulRatio is run up to mostRuns times.
	doubtfulRatio = 1.12
	mostRuns      = 4
)

var onlyWhenFull = engine.Rhumb{OnlyWhenFull: true}

// A verdict compares a class with its yardsticks. pool is zero unless the class needed it and its region helps another.
type verdict struct {
	class
	fleet, full, pool summary
	overall           float64 // the ratio of the means of all classes together
}

func (v verdict) ratio() float64 { return v.fleet.over(v.full, v.pool) }

// A trial holds the runs of one fleet so far.
type trial struct {
	drills      []simulations.Drill // the same fleet with each seed of its requests
	hardware    gpu.Hardware
	fleet, full outcomes
	pools       map[core.CellID]*poolRuns
}

// judge returns the verdict on the class of a fleet that fares worst. While that is in doubt, the fleet gets other
// requests, and all its runs count together.
func judge(t *testing.T, drill simulations.Drill, hardware gpu.Hardware) verdict {
	t.Helper()
	policy := engine.Rhumb{}
	if *chance {
		policy = onlyWhenFull
	}
	tried := trial{hardware: hardware, fleet: outcomes{}, full: outcomes{}, pools: map[core.CellID]*poolRuns{}}
	var verdicts []verdict
	for len(verdicts) == 0 || verdicts[0].ratio() > doubtfulRatio && len(tried.drills) < mostRuns {
		tried.drills = append(tried.drills, drill)
		tried.fleet.addRun(t, drill, policy, engine.Variant{Hardware: hardware})
		tried.full.addRun(t, drill, onlyWhenFull, engine.Variant{Draws: 1, Hardware: hardware})
		verdicts = tried.verdicts(t)
		drill.Seed += 1 << 32
	}
	for _, v := range verdicts {
		printClass(t, v, tried.fleet[v.class], tried.full[v.class])
	}
	return verdicts[0]
}

// verdicts returns the verdict on each class, the worst first.
func (r *trial) verdicts(t *testing.T) (all []verdict) {
	t.Helper()
	overall := r.fleet.all().mean / r.full.all().mean
	for _, c := range r.fleet.classes() {
		v := verdict{class: c, fleet: summarize(r.fleet[c]), full: summarize(r.full[c]), overall: overall}
		home := slices.IndexFunc(r.drills[0].World.Regions, func(site simulations.Region) bool { return site.At == string(c.place) })
		if v.ratio() > doubtfulRatio && r.fleet.helps(home, c.place) {
			v.pool = summarize(r.poolAt(t, c.place)[c])
		}
		all = append(all, v)
	}
	slices.SortStableFunc(all, func(a, b verdict) int { return cmp.Compare(b.ratio(), a.ratio()) })
	return all
}

type poolRuns struct {
	outcomes
	count int
}

// poolAt returns the outcomes of the trial's requests in one pool at the given place.
func (r *trial) poolAt(t *testing.T, place core.CellID) outcomes {
	t.Helper()
	if r.pools[place] == nil {
		r.pools[place] = &poolRuns{outcomes: outcomes{}}
	}
	pool := r.pools[place]
	for ; pool.count < len(r.drills); pool.count++ {
		pool.addRun(t, withOnePoolAt(r.drills[pool.count], string(place)), engine.Rhumb{}, engine.Variant{Hardware: r.hardware})
	}
	return pool.outcomes
}

func printClass(t *testing.T, v verdict, fleet, full []outcome) {
	if *show != "classes" && *show != "minutes" {
		return
	}
	fmt.Fprintf(t.Output(), "%s: %.2f\n  fleet %s\n  full  %s\n", v.class, v.ratio(), v.fleet, v.full)
	if v.pool.count > 0 {
		fmt.Fprintf(t.Output(), "  pool  %s\n", v.pool)
	}
	for from := fleetWarm; *show == "minutes" && from < fleetFor; from += time.Minute {
		during := func(requests []outcome) summary { return summarize(arrivedBetween(requests, from, from+time.Minute)) }
		fmt.Fprintf(t.Output(), "    %s fleet %s\n         full  %s\n", from, during(fleet), during(full))
	}
}

// describe lists what sets a generated fleet apart.
func describe(drill simulations.Drill) string {
	var parts []string
	for i, r := range drill.World.Regions {
		parts = append(parts, fmt.Sprintf("%d=%s (%s) %d pods, weight %d", i, r.Name, r.At, r.Models[0].Pods, drill.Clients.Places[i].Weight))
	}
	for _, load := range drill.Load {
		tokens := int(load.Prompt.Median) + min(1, load.Shared.Prompts)*load.Shared.Tokens
		parts = append(parts, fmt.Sprintf("%s %g/s of %d tokens", kindOf(&load), load.Rate, tokens))
	}
	if !drill.Clients.Resolvers[0].ECS {
		parts = append(parts, "one resolver in each place")
	}
	for _, f := range drill.Timeline {
		parts = append(parts, fmt.Sprintf("%s %s", f.At, &f))
	}
	return strings.Join(parts, "; ")
}

func TestGeneratedFleets(t *testing.T) {
	if *fleets == 0 {
		t.Skip("run make drill-regions")
	}
	slow, worst, gain := uint64(0), 0.0, 0.0
	for seed := *firstSeed; seed < *firstSeed+*fleets; seed++ {
		hardware := generateHardware(seed)
		drill := generateFleet(seed, hardware)
		v := judge(t, drill, hardware)
		worst, gain = max(worst, v.ratio()), gain+v.overall/float64(*fleets)
		if v.ratio() > usualRatio {
			slow++
		}
		if v.ratio() > usualRatio || *show != "" {
			fmt.Fprintf(t.Output(), "fleet %d: %.2f for %s (mean %.2f against %.2f, p95 %.2f against %.2f, %d of %d failed) | %s; %s\n",
				seed, v.ratio(), v.class, v.fleet.mean, v.full.mean, v.fleet.p95, v.full.p95, v.fleet.failed, v.fleet.count, hardware.Name, describe(drill))
		}
	}
	fmt.Fprintf(t.Output(), "%d of %d fleets are over %g, and the worst is %.2f. All users together take %.3f of the time.\n", slow, *fleets, usualRatio, worst, gain)
	if slow*rareFleets > *fleets || worst > worstRatio {
		t.Errorf("want at most one fleet in %d over %g, and none over %g", rareFleets, usualRatio, worstRatio)
	}
}

func TestGeneratedFleetsAreValid(t *testing.T) {
	for seed := range uint64(50) {
		fleet := generateFleet(seed, generateHardware(seed))
		pool := withOnePoolAt(fleet, fleet.World.Regions[1].At)
		if err := errors.Join(fleet.Check(), pool.Check()); err != nil {
			t.Errorf("fleet %d: %v", seed, err)
		}
	}
}
