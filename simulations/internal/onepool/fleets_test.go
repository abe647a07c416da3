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

	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine"
)

var (
	fleets = flag.Uint64("fleets", 0, "compare this number of generated fleets with spillover: full")
	show   = flag.String("show", "", "print each generated fleet: drill for its file, classes for its users, or minutes for them over time")
	chance = flag.Bool("chance", false, "compare spillover: full with itself on another seed")
)

const (
	// In all but one fleet in rareFleets, no class is over usualRatio times as slow as its yardstick. In none is it over worstRatio.
	usualRatio = 1.15
	worstRatio = 1.5
	rareFleets = 50
)

var onlyWhenFull = engine.Rhumb{OnlyWhenFull: true}

// A verdict compares a class with its yardsticks. pool is zero unless the class needed it and its region helps another.
type verdict struct {
	class
	fleet, full, pool summary
	overall           float64 // the ratio of the means of all classes together
}

func (v verdict) ratio() float64 { return v.fleet.over(v.full, v.pool) }

// judge returns the verdict on the class of a generated fleet that fares worst.
func judge(t *testing.T, seed uint64) verdict {
	t.Helper()
	drill := generateFleet(seed)
	tried, policy := drill, engine.Rhumb{}
	if *chance {
		tried.Seed, policy = ^seed, onlyWhenFull
	}
	fleet, full := runClasses(t, tried, policy), runClasses(t, drill, onlyWhenFull)
	overall := fleet.mean() / full.mean()
	pools := map[int]outcomes{}
	var verdicts []verdict
	for _, c := range fleet.classes() {
		v := verdict{class: c, fleet: summarize(fleet[c]), full: summarize(full[c]), overall: overall}
		home := slices.IndexFunc(drill.World.Regions, func(r simulations.Region) bool { return r.At == string(c.place) })
		if v.ratio() > usualRatio && fleet.helps(home, c.place) {
			if pools[home] == nil {
				pools[home] = runClasses(t, withOnePoolAt(drill, string(c.place)), engine.Rhumb{})
			}
			v.pool = summarize(pools[home][c])
		}
		verdicts = append(verdicts, v)
		printClass(t, v, fleet[c], full[c])
	}
	slices.SortFunc(verdicts, func(a, b verdict) int { return cmp.Compare(b.ratio(), a.ratio()) })
	return verdicts[0]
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
		drill := generateFleet(seed)
		if *show == "drill" {
			text, err := drill.YAML()
			if err != nil {
				t.Fatal(err)
			}
			fmt.Fprintf(t.Output(), "%s", text)
			continue
		}
		v := judge(t, seed)
		worst, gain = max(worst, v.ratio()), gain+v.overall/float64(*fleets)
		if v.ratio() > usualRatio {
			slow++
		}
		if v.ratio() > usualRatio || *show != "" {
			fmt.Fprintf(t.Output(), "fleet %d: %.2f for %s (mean %.2f against %.2f, p95 %.2f against %.2f, %d of %d failed) | %s\n",
				seed, v.ratio(), v.class, v.fleet.mean, v.full.mean, v.fleet.p95, v.full.p95, v.fleet.failed, v.fleet.count, describe(drill))
		}
	}
	fmt.Fprintf(t.Output(), "%d of %d fleets are over %g, and the worst is %.2f. All users together take %.3f of the time.\n", slow, *fleets, usualRatio, worst, gain)
	if slow*rareFleets > *fleets || worst > worstRatio {
		t.Errorf("want at most one fleet in %d over %g, and none over %g", rareFleets, usualRatio, worstRatio)
	}
}

func TestGeneratedFleetsAreValid(t *testing.T) {
	for seed := range uint64(50) {
		fleet := generateFleet(seed)
		pool := withOnePoolAt(fleet, fleet.World.Regions[1].At)
		if err := errors.Join(fleet.Check(), pool.Check()); err != nil {
			t.Errorf("fleet %d: %v", seed, err)
		}
	}
}
