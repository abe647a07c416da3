package fuzz

import (
	"context"
	"reflect"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
)

// maxShrinks is the number of simplified drills that are tried when minimizing one failure. Running
// that many takes about 90 seconds of CPU time.
const maxShrinks = 200

// shrink simplifies a drill for as long as it still violates the same invariant. tries limits the
// number of candidate drills that are run.
func shrink(ctx context.Context, d *simulations.Drill, v Violation, tries int, fails func(*simulations.Drill) (Violation, bool)) (*simulations.Drill, Violation) {
	for again := true; again; {
		again = false
		// Try the largest reductions first, because they make later candidates faster to run.
		for _, step := range [...]func(*simulations.Drill) []*simulations.Drill{fewerFaults, fewerRegions, smallerWorld, simplerClients, simplerFaults} {
			for i := 0; ; i++ {
				smaller := step(d)
				if i >= len(smaller) {
					break
				}
				if smaller[i].Check() != nil {
					continue
				}
				if tries--; tries < 0 || ctx.Err() != nil {
					return d, v
				}
				if found, ok := fails(smaller[i]); ok {
					// Continue from the simpler drill. Its list of candidates no longer includes
					// this one, so the next candidate has the same index.
					d, v, again = smaller[i], found, true
					i--
				}
			}
		}
	}
	return d, v
}

// changed applies change to a copy of d with cloned slices.
func changed(d *simulations.Drill, change func(*simulations.Drill)) *simulations.Drill {
	c := *d
	c.World.Regions = slices.Clone(c.World.Regions)
	for i := range c.World.Regions {
		c.World.Regions[i].Models = slices.Clone(c.World.Regions[i].Models)
	}
	c.World.Directors = slices.Clone(c.World.Directors)
	c.Clients.Places, c.Clients.Resolvers = slices.Clone(c.Clients.Places), slices.Clone(c.Clients.Resolvers)
	c.Load, c.Timeline = slices.Clone(c.Load), slices.Clone(c.Timeline)
	change(&c)
	return &c
}

// fewerFaults returns candidates that each omit a block of consecutive faults. The block size
// starts at the whole timeline and is halved down to one fault.
func fewerFaults(d *simulations.Drill) []*simulations.Drill {
	var out []*simulations.Drill
	n := len(d.Timeline)
	for size := n; size > 0; size /= 2 {
		for from := 0; from < n; from += size {
			out = append(out, shorter(changed(d, func(c *simulations.Drill) {
				c.Timeline = slices.Delete(c.Timeline, from, min(n, from+size))
			})))
		}
	}
	return out
}

// shorter trims the drill to the time needed to converge after its last fault.
func shorter(d *simulations.Drill) *simulations.Drill {
	d.For = min(d.For, neededTime(d))
	return d
}

// fewerRegions returns candidates with one region, director or model removed, along with
// references to it.
func fewerRegions(d *simulations.Drill) []*simulations.Drill {
	var out []*simulations.Drill
	for i := range d.World.Regions {
		if len(d.World.Regions) == 1 {
			break
		}
		out = append(out, changed(d, func(c *simulations.Drill) {
			id := c.World.Regions[i].Name
			c.World.Regions = slices.Delete(c.World.Regions, i, i+1)
			c.Timeline = slices.DeleteFunc(c.Timeline, func(f simulations.Fault) bool { return f.Region == id || f.To == string(id) })
			for k := range c.World.Directors {
				if c.World.Directors[k].At == string(id) {
					c.World.Directors[k].At = string(c.World.Regions[0].Name)
				}
			}
		}))
	}
	for i := range d.World.Directors {
		if len(d.World.Directors) == 1 {
			break
		}
		out = append(out, changed(d, func(c *simulations.Drill) {
			name := c.World.Directors[i].Name
			c.World.Directors = slices.Delete(c.World.Directors, i, i+1)
			c.Timeline = slices.DeleteFunc(c.Timeline, func(f simulations.Fault) bool { return f.Director == name || f.To == name })
		}))
	}
	for i := range d.Load {
		if d.Load[i].Geography != "" {
			out = append(out, changed(d, func(c *simulations.Drill) { c.Load = slices.Delete(c.Load, i, i+1) }))
		} else if slices.ContainsFunc(d.Load, func(l simulations.Load) bool { return l.Model != d.Load[i].Model }) {
			out = append(out, changed(d, func(c *simulations.Drill) { removeModel(c, c.Load[i].Model) }))
		}
	}
	return out
}

// removeModel deletes a model and its load and faults from d.
func removeModel(d *simulations.Drill, m core.ModelName) {
	d.Load = slices.DeleteFunc(d.Load, func(l simulations.Load) bool { return l.Model == m })
	d.Timeline = slices.DeleteFunc(d.Timeline, func(f simulations.Fault) bool { return f.Model == m })
	for i := range d.World.Regions {
		r := &d.World.Regions[i]
		r.Models = slices.DeleteFunc(r.Models, func(x simulations.Model) bool { return x.Name == m })
		if len(r.Models) == 0 {
			r.Models = []simulations.Model{{Name: d.Load[0].Model, Pods: 1, Slots: 8, GPU: simulations.GPUs[0]}}
		}
	}
}

// variants returns one copy of d for each change that has an effect.
func variants(d *simulations.Drill, changes ...func(*simulations.Drill)) []*simulations.Drill {
	var out []*simulations.Drill
	for _, change := range changes {
		if c := changed(d, change); !reflect.DeepEqual(c, d) {
			out = append(out, c)
		}
	}
	return out
}

// smallerWorld returns candidates with simpler regions or network settings.
func smallerWorld(d *simulations.Drill) []*simulations.Drill {
	var changes []func(*simulations.Drill)
	for i, r := range d.World.Regions {
		changes = append(changes,
			func(c *simulations.Drill) { c.World.Regions[i].Agents = 1 },
			func(c *simulations.Drill) { c.World.Regions[i].Drained = false })
		for k, m := range r.Models {
			changes = append(changes,
				func(c *simulations.Drill) { c.World.Regions[i].Models[k].Pods = max(1, m.Pods/2) },
				func(c *simulations.Drill) { c.World.Regions[i].Models[k].Slots = 8 },
				func(c *simulations.Drill) { c.World.Regions[i].Models[k].GPU = "h100-8b" })
		}
	}
	return variants(d, append(changes,
		func(c *simulations.Drill) { c.World.Network.Loss = 0 },
		func(c *simulations.Drill) { c.World.Network.Jitter = 0 },
		func(c *simulations.Drill) { c.World.Resume = true },
		func(c *simulations.Drill) { c.World.Forward = true },
		func(c *simulations.Drill) { c.World.TTL = 5 * time.Second })...)
}

// simplerClients returns candidates with simpler clients or load.
func simplerClients(d *simulations.Drill) []*simulations.Drill {
	changes := []func(*simulations.Drill){
		func(c *simulations.Drill) {
			c.Clients.Resolvers = c.Clients.Resolvers[:1]
			c.Clients.Resolvers[0].Share = core.Whole
		},
		func(c *simulations.Drill) {
			c.Clients.Resolvers = []simulations.Resolver{{Kind: "public-ecs", Share: core.Whole, ECS: true}}
		},
		func(c *simulations.Drill) { c.Clients.SDK.By = "dns" },
		func(c *simulations.Drill) { c.Clients.SDK.Reuse = 0 },
		func(c *simulations.Drill) { c.Clients.SDK.Retries = 0 },
		func(c *simulations.Drill) { c.Clients.SDK.Fallback = false },
		func(c *simulations.Drill) { c.Clients.Prefixes = 1000 },
	}
	for i := range d.Clients.Places {
		if len(d.Clients.Places) > 1 {
			changes = append(changes, func(c *simulations.Drill) {
				at := c.Clients.Places[i].At
				c.Clients.Places = slices.Delete(c.Clients.Places, i, i+1)
				c.Timeline = slices.DeleteFunc(c.Timeline, func(f simulations.Fault) bool { return f.Near == at })
			})
		}
	}
	for i, l := range d.Load {
		changes = append(changes,
			func(c *simulations.Drill) { c.Load[i].Streams = core.Whole },
			func(c *simulations.Drill) { c.Load[i].Answer.Sigma = 0 },
			func(c *simulations.Drill) { c.Load[i].Prompt.Sigma = 0 },
			func(c *simulations.Drill) { c.Load[i].Prompt.Median = 100 },
			func(c *simulations.Drill) { c.Load[i].Answer.Median = max(100, l.Answer.Median/2) },
			func(c *simulations.Drill) { c.Load[i].Fill = (l.Fill + 99) / 100 * 100 },
			func(c *simulations.Drill) { c.Load[i].Fill = max(100, l.Fill*3/4/100*100) })
	}
	return variants(d, changes...)
}

// simplerFaults returns candidates with rounder fault times or without pod and model filters.
func simplerFaults(d *simulations.Drill) []*simulations.Drill {
	var changes []func(*simulations.Drill)
	for i, f := range d.Timeline {
		changes = append(changes,
			func(c *simulations.Drill) { c.Timeline[i].At = c.Warm + 5*time.Second },
			func(c *simulations.Drill) { c.Timeline[i].At = f.At.Round(5 * time.Second) },
			func(c *simulations.Drill) {
				c.Timeline[i].For = min(f.For, max(time.Second, (f.For/2).Round(time.Second)))
			},
			func(c *simulations.Drill) { c.Timeline[i].For = f.For.Round(time.Second) },
			func(c *simulations.Drill) { c.Timeline[i].Pods = 0 },
			func(c *simulations.Drill) { c.Timeline[i].Model = "" },
			func(c *simulations.Drill) { c.Timeline[i].Every = min(f.Every, 5*time.Second) })
	}
	out := variants(d, changes...)
	for i := range out {
		out[i] = shorter(out[i])
	}
	return out
}
