package fuzz

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/rhumb-lb/rhumb/director/geo/places"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine"
)

const (
	// warm is the warm-up before any fault. By its end the first cached answers have expired
	// and directors have planned from measured load.
	warm = 15 * time.Second
	// faultWindow is the period in which faults start and end.
	faultWindow = 45 * time.Second
	// finalWindow is the last part of a drill, in which convergence is checked.
	finalWindow = 30 * time.Second
	// maxRequests is the approximate limit on a drill's requests. That many take about half a
	// second of CPU time to simulate.
	maxRequests = 5000
)

// convergeTime returns the time allowed for recovery after the last fault: three TTLs, plus a
// minute for pods to load models.
func convergeTime(d *simulations.Drill) time.Duration { return 3*d.World.TTL + time.Minute }

// neededTime returns how long a drill must run for its convergence to be checked, in whole seconds.
func neededTime(d *simulations.Drill) time.Duration {
	return (max(lastFaultEnd(d), d.Warm) + convergeTime(d) + finalWindow + time.Second - 1).Truncate(time.Second)
}

// generator builds one random drill.
type generator struct {
	*rand.Rand
	d      *simulations.Drill
	models []core.ModelName
}

// Draw generates a random drill, determined by the seed.
func Draw(seed uint64) (*simulations.Drill, error) {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0x68756e74)), d: simulations.DefaultDrill(), models: []core.ModelName{"llama"}}
	d := g.d
	d.Name = fmt.Sprintf("hunt-%d", seed)
	d.Seed, d.Warm = seed, warm
	if err := g.world(); err != nil {
		return nil, err
	}
	if err := g.clients(); err != nil {
		return nil, err
	}
	g.timeline()
	d.For = neededTime(d)
	if err := g.load(); err != nil {
		return nil, err
	}
	if seed%bindEvery == 1 {
		g.bind()
	}
	if err := d.Check(); err != nil {
		return nil, fmt.Errorf("generate drill from seed %d: %w", seed, err)
	}
	return d, nil
}

// pick returns a uniformly random element.
func pick[T any](g *generator, of ...T) T { return of[g.IntN(len(of))] }

// duration returns a random duration in [from, to], in steps of 100 ms.
func (g *generator) duration(from, to time.Duration) time.Duration {
	const step = 100 * time.Millisecond
	return from + time.Duration(g.Int64N(int64((to-from)/step)+1))*step
}

func (g *generator) maybe(p float64) bool { return g.Float64() < p }

func (g *generator) world() error {
	w := &g.d.World
	if g.maybe(0.3) {
		g.models = append(g.models, "mistral")
	}
	clouds, err := places.Clouds()
	if err != nil {
		return err
	}
	w.Regions = nil
	// Favour small fleets, which are easier to debug.
	n := 1 + min(g.IntN(8), g.IntN(8))
	for i, at := range g.Perm(len(clouds))[:n] {
		r := simulations.Region{Name: core.RegionID(fmt.Sprintf("r%d", i+1)), At: clouds[at].Code, Agents: pick(g, 1, 1, 1, 2, 3)}
		for k, m := range g.models {
			if i > 0 && g.maybe(0.3) && (k > 0 || len(g.models) > 1) {
				continue // only the first region must have every model
			}
			r.Models = append(r.Models, simulations.Model{Name: m, Pods: 1 + g.IntN(4), Slots: pick(g, 4, 8, 16), GPU: pick(g, "h100-8b", "h100-8b", "h100x2-70b")})
		}
		if len(r.Models) == 0 {
			r.Models = []simulations.Model{{Name: g.models[0], Pods: 1 + g.IntN(4), Slots: 8, GPU: "h100-8b"}}
		}
		r.Drained = n > 1 && g.maybe(0.05)
		w.Regions = append(w.Regions, r)
	}
	w.Directors = nil
	for i := range 1 + g.IntN(5) {
		w.Directors = append(w.Directors, simulations.Director{Name: fmt.Sprintf("ns%d", i+1), At: string(w.Regions[g.IntN(n)].Name)})
	}
	w.TTL = pick(g, 5*time.Second, 10*time.Second, 20*time.Second)
	w.Network = simulations.Network{Jitter: pick(g, 0, 10*time.Millisecond, 30*time.Millisecond), Loss: pick[core.Permille](g, 0, 0, 0, 10, 50, 100)}
	w.Resume, w.Forward = g.maybe(0.85), g.maybe(0.85)
	return nil
}

func (g *generator) clients() error {
	c := &g.d.Clients
	world, err := places.World()
	if err != nil {
		return err
	}
	c.Places = nil
	for _, i := range g.Perm(len(world))[:1+g.IntN(12)] {
		c.Places = append(c.Places, simulations.Place{At: world[i].Code, Weight: 1 + g.Int64N(100)})
	}
	c.Prefixes = pick(g, 20, 200, 1000, 4000)
	c.Resolvers = nil
	left := core.Whole
	kinds := simulations.Kinds()
	for left > 0 {
		share := min(left, pick[core.Permille](g, 200, 500, 1000))
		c.Resolvers = append(c.Resolvers, g.resolver(kinds[g.IntN(len(kinds))], share))
		left -= share
	}
	s := &c.SDK
	s.By = pick(g, "dns", "dns", "redirect", "route")
	s.Reuse = pick(g, 0, time.Second, 10*time.Second, time.Minute)
	s.Retries = g.IntN(4)
	s.Fallback = g.maybe(0.4)
	s.First = pick(g, 10*time.Second, 30*time.Second)
	return nil
}

// resolver returns a resolver with the defaults of the given preset.
func (g *generator) resolver(kind string, share core.Permille) simulations.Resolver {
	d, err := simulations.Parse("resolver", []byte("clients: {resolvers: [{kind: "+kind+", share: 1}]}"))
	if err != nil {
		return simulations.Resolver{Share: share} // unreachable: every preset parses
	}
	r := d.Clients.Resolvers[0]
	r.Share = share
	return r
}

// load sets the drill's traffic. Each model gets enough requests to fill 10% to 150% of its slots.
func (g *generator) load() error {
	d := g.d
	template := d.Load[0]
	d.Load = nil
	for _, m := range g.models {
		l := template
		l.Model, l.Fill = m, core.Permille(100+g.IntN(1401))
		if g.maybe(0.6) { // prefer 10% to 75%, because most invariants apply only below 80% load
			l.Fill = core.Permille(100 + g.IntN(651))
		}
		l.Answer = simulations.Lengths{Median: pick(g, 50.0, 150, 400), Sigma: pick(g, 0, 0.8)}
		l.Prompt = simulations.Lengths{Median: pick(g, 100.0, 500, 2000), Sigma: pick(g, 0, 1.0)}
		l.Streams = pick(g, 0, 500, core.Whole, core.Whole)
		for range 10 {
			rate, err := engine.Rate(d, &l)
			if err != nil {
				return err
			}
			if rate*d.For.Seconds()*float64(len(g.models)) <= maxRequests {
				break
			}
			l.Answer.Median *= 2 // longer responses fill the same slots with fewer requests
		}
		if l.Answer.Median > 400 {
			l.Answer.Sigma = 0 // use a fixed length, or the longest responses would outlast the run
		}
		if l.Streams < core.Whole {
			// A non-streamed response sends no byte until it is complete. Fix the response length
			// and raise the clients' first-byte timeout, so that long responses do not time out.
			l.Answer.Sigma, d.Clients.SDK.First = 0, 5*time.Minute
		}
		d.Load = append(d.Load, l)
	}
	return nil
}
