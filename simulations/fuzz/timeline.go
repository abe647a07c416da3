package fuzz

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
)

// timeline generates overlapping faults that end within faultWindow. It never freezes the
// directors' plans, because most invariants assume that plans follow load. It sends no fatal request, whose
// damage has no end, and leaves links to the fleets that make drill-regions generates.
func (g *generator) timeline() {
	kinds := slices.DeleteFunc(slices.Clone(simulations.Faults), func(t simulations.Takes) bool {
		return slices.Contains([]simulations.Do{simulations.Freeze, simulations.Stall, simulations.Invalid, simulations.Fatal, simulations.Link}, t.Do)
	})
	for range g.IntN(9) {
		if f, ok := g.fault(kinds[g.IntN(len(kinds))]); ok {
			g.d.Timeline = append(g.d.Timeline, f)
		}
	}
	g.badRollout()
	slices.SortStableFunc(g.d.Timeline, func(a, b simulations.Fault) int { return cmp.Compare(a.At, b.At) })
}

// badRollout may add a region whose pods pass their probes but fail or stall, for long enough to test that
// clients leave it, and a client that sends invalid requests. It has random numbers of its own, so that the
// rest of the drill does not depend on it.
func (g *generator) badRollout() {
	own := &generator{Rand: rand.New(rand.NewPCG(g.d.Seed, 0x67726579)), d: g.d}
	all := g.d.World.Regions
	if own.maybe(0.4) {
		r := &all[own.IntN(len(all))]
		f := simulations.Fault{Do: simulations.Stall, At: own.duration(warm, warm+10*time.Second), Region: r.Name}
		f.For = warm + faultWindow - f.At
		if own.maybe(0.5) {
			f.Do = simulations.Fail
			own.amount(&f, "share")
		}
		if own.maybe(0.2) {
			f.Pods = own.IntN(r.Models[0].Pods + 1)
		}
		g.d.Timeline = append(g.d.Timeline, f)
	}
	if own.maybe(0.15) {
		g.d.Timeline = append(g.d.Timeline, simulations.Fault{
			Do: simulations.Invalid, At: warm, For: faultWindow, Region: all[own.IntN(len(all))].Name, Every: pick(own, 50*time.Millisecond, time.Second),
		})
	}
}

// rolloutSlack is how far a rollout may run past faultWindow.
const rolloutSlack = 30 * time.Second

// fault generates a fault of the given kind, and reports whether it fits the drill.
func (g *generator) fault(kind simulations.Takes) (simulations.Fault, bool) {
	w := &g.d.World
	f := simulations.Fault{Do: kind.Do, At: g.duration(warm, warm+faultWindow-time.Second)}
	region := &w.Regions[g.IntN(len(w.Regions))]
	director := w.Directors[g.IntN(len(w.Directors))].Name
	for _, key := range kind.Needs {
		switch key {
		case "region":
			f.Region = region.Name
		case "director":
			f.Director = director
		case "region|director":
			if f.Region = region.Name; g.maybe(0.5) {
				f.Region, f.Director = "", director
			}
		case "to":
			if !g.pickTarget(&f, region) {
				return f, false
			}
		default:
			g.amount(&f, key)
		}
	}
	for _, key := range kind.May {
		switch key {
		case "pods":
			f.Pods = g.IntN(region.Models[0].Pods + 1)
		case "model":
			if f.Region != "" && (f.Model == "" && g.maybe(0.3)) {
				f.Model = region.Models[0].Name
			}
		case "near":
			if g.maybe(0.7) {
				f.Near = g.d.Clients.Places[g.IntN(len(g.d.Clients.Places))].At
			}
		case "region":
			if g.maybe(0.6) {
				f.Region = region.Name
			}
		case "for":
			f.For = g.duration(time.Second, max(time.Second, warm+faultWindow-f.At))
		default:
			g.amount(&f, key)
		}
	}
	if f.Do == simulations.LoseResolver {
		f.Resolver = g.IntN(len(g.d.Clients.Resolvers))
	}
	return f, faultEnd(g.d, &f) <= warm+faultWindow+rolloutSlack
}

// pickTarget sets f.To to the other side of a partition or to a pod count.
func (g *generator) pickTarget(f *simulations.Fault, region *simulations.Region) bool {
	w := &g.d.World
	if f.Do == simulations.Scale {
		f.Model, f.To = region.Models[0].Name, strconv.Itoa(1+g.IntN(2*region.Models[0].Pods))
		return true
	}
	// In the simulator, regions gossip only with directors, so one side of a partition must be a
	// director.
	if f.Region != "" {
		f.To = w.Directors[g.IntN(len(w.Directors))].Name
		return true
	}
	if f.To = string(w.Regions[g.IntN(len(w.Regions))].Name); g.maybe(0.5) {
		f.To = w.Directors[g.IntN(len(w.Directors))].Name
	}
	return f.To != f.Director
}

// amount sets a numeric field of f to a random value.
func (g *generator) amount(f *simulations.Fault, key string) {
	switch key {
	case "by":
		f.By = pick(g, 0.2, 2, 3, 10)
		if f.Do == simulations.Slow {
			f.By = pick(g, 2.0, 4, 16)
		} else if f.Do == simulations.Surge {
			f.By = pick(g, 0.2, 2, 3)
		}
	case "share":
		f.Share = pick[core.Permille](g, 50, 300, 700, 1000)
	case "loss":
		f.Loss = pick[core.Permille](g, 50, 100, 300)
	case "delay":
		f.Delay = pick(g, 50*time.Millisecond, 300*time.Millisecond, 5*time.Second)
		if f.Do == simulations.Weather {
			f.Delay = pick(g, 0, 50*time.Millisecond, 200*time.Millisecond)
		}
	case "shift":
		f.Shift = pick(g, -time.Hour, -2*time.Second, 2*time.Second, time.Hour)
	case "every":
		f.Every = g.duration(time.Second, 10*time.Second)
	case "grace":
		f.Grace = pick(g, time.Second, 5*time.Second, 30*time.Second)
	}
}

// lastFaultEnd returns the time at which all of the drill's faults are over.
func lastFaultEnd(d *simulations.Drill) time.Duration {
	var last time.Duration
	for i := range d.Timeline {
		last = max(last, faultEnd(d, &d.Timeline[i]))
	}
	return last
}

// faultEnd returns the time at which a fault is over. A permanent change, such as scaling, is
// over once applied.
func faultEnd(d *simulations.Drill, f *simulations.Fault) time.Duration {
	end := f.At + f.For
	pods, load := 0, time.Duration(0)
	for i := range d.World.Regions {
		r := &d.World.Regions[i]
		if f.Region != "" && r.Name != f.Region {
			continue
		}
		for _, m := range r.Models {
			kind, err := gpu.ByName(m.GPU)
			if err != nil {
				return d.For // assume that the fault never ends
			}
			if f.Model == "" || f.Model == m.Name {
				pods, load = pods+m.Pods, max(load, kind.Load)
			}
		}
	}
	switch f.Do {
	case simulations.Rollout:
		end = f.At + time.Duration(pods)*(load+f.Every+f.Grace)
	case simulations.Preempt:
		end = max(end, f.At+f.Grace)
	case simulations.Scale, simulations.BadConfig, simulations.Upgrade:
		end = f.At
	default:
		if f.For == 0 {
			end = d.For
		}
	}
	return end
}
