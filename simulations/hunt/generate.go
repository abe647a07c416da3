package hunt

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/rhumb-lb/rhumb/director/geo/places"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
	"github.com/rhumb-lb/rhumb/simulations/internal/workload"
)

const (
	// warm is from when on requests count and faults strike: first answers of caches
	// have ended, and directors have planned with a measured load.
	warm = 15 * time.Second
	// trouble is how long faults begin and end.
	trouble = 45 * time.Second
	// judged is the end of a drill, in which all must be well.
	judged = 30 * time.Second
	// most is about how many requests a drill has: so many take half a second.
	most = 5000
)

// quiet is how long a world may take to converge once its last fault has ended: three
// times the answers' TTL, and a minute in which pods load their models.
func quiet(d *simulations.Drill) time.Duration { return 3*d.World.TTL + time.Minute }

// drawing draws one drill.
type drawing struct {
	*rand.Rand
	d      *simulations.Drill
	models []regions.ModelName
}

// Draw draws a drill. The same seed draws the same one.
func Draw(seed uint64) (*simulations.Drill, error) {
	g := &drawing{Rand: rand.New(rand.NewPCG(seed, 0x68756e74)), d: simulations.DefaultDrill(), models: []regions.ModelName{"llama"}}
	d := g.d
	d.Name = fmt.Sprintf("hunt-%d", seed)
	d.Seed, d.Warm = seed, warm
	if err := g.world(); err != nil {
		return nil, err
	}
	if err := g.clients(); err != nil {
		return nil, err
	}
	if err := g.timeline(); err != nil {
		return nil, err
	}
	d.For = max(calm(d), warm) + quiet(d) + judged
	d.For = (d.For + time.Second - 1).Truncate(time.Second)
	if err := g.load(); err != nil {
		return nil, err
	}
	if err := d.Check(); err != nil {
		return nil, fmt.Errorf("generate drill from seed %d: %w", seed, err)
	}
	return d, nil
}

// one draws an item, each as likely.
func one[T any](g *drawing, of ...T) T { return of[g.IntN(len(of))] }

// span draws a time in whole tenths of a second.
func (g *drawing) span(from, to time.Duration) time.Duration {
	const step = 100 * time.Millisecond
	return from + time.Duration(g.Int64N(int64((to-from)/step)+1))*step
}

func (g *drawing) maybe(p float64) bool { return g.Float64() < p }

func (g *drawing) world() error {
	w := &g.d.World
	if g.maybe(0.3) {
		g.models = append(g.models, "mistral")
	}
	clouds, err := places.Clouds()
	if err != nil {
		return err
	}
	w.Regions = nil
	// Few more often than many: what two do is quicker to understand.
	n := 1 + min(g.IntN(8), g.IntN(8))
	for i, at := range g.Perm(len(clouds))[:n] {
		r := simulations.Region{Name: regions.ID(fmt.Sprintf("r%d", i+1)), At: clouds[at].Code, Agents: one(g, 1, 1, 1, 2, 3)}
		for k, m := range g.models {
			if i > 0 && g.maybe(0.3) && (k > 0 || len(g.models) > 1) {
				continue // the first has all
			}
			r.Models = append(r.Models, simulations.Model{Name: m, Pods: 1 + g.IntN(4), Slots: one(g, 4, 8, 16), GPU: one(g, "h100-8b", "h100-8b", "h100x2-70b")})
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
	w.TTL = one(g, 5*time.Second, 10*time.Second, 20*time.Second)
	w.Network = simulations.Network{Jitter: one(g, 0, 10*time.Millisecond, 30*time.Millisecond), Loss: one[regions.Permille](g, 0, 0, 0, 10, 50, 100)}
	w.Resume, w.Forward = g.maybe(0.85), g.maybe(0.85)
	return nil
}

func (g *drawing) clients() error {
	c := &g.d.Clients
	world, err := places.World()
	if err != nil {
		return err
	}
	c.Places = nil
	for _, i := range g.Perm(len(world))[:1+g.IntN(12)] {
		c.Places = append(c.Places, simulations.Place{At: world[i].Code, Weight: 1 + g.Int64N(100)})
	}
	c.Prefixes = one(g, 20, 200, 1000, 4000)
	c.Resolvers = nil
	left := regions.Whole
	kinds := simulations.Kinds()
	for left > 0 {
		share := min(left, one[regions.Permille](g, 200, 500, 1000))
		c.Resolvers = append(c.Resolvers, g.resolver(kinds[g.IntN(len(kinds))], share))
		left -= share
	}
	s := &c.SDK
	s.By = one(g, "dns", "dns", "redirect", "route")
	s.Reuse = one(g, 0, time.Second, 10*time.Second, time.Minute)
	s.Retries = g.IntN(4)
	s.Fallback = g.maybe(0.4)
	s.First = one(g, 10*time.Second, 30*time.Second)
	return nil
}

// resolver is one of a kind, with that kind's values.
func (g *drawing) resolver(kind string, share regions.Permille) simulations.Resolver {
	d, err := simulations.Parse("resolver", []byte("clients: {resolvers: [{kind: "+kind+", share: 1}]}"))
	if err != nil {
		return simulations.Resolver{Share: share} // never: each kind can be written
	}
	r := d.Clients.Resolvers[0]
	r.Share = share
	return r
}

// load gives each model requests, a tenth to one and a half of what the fleet can do.
func (g *drawing) load() error {
	d := g.d
	usual := d.Load[0]
	d.Load = nil
	for _, m := range g.models {
		l := usual
		l.Model, l.Fill = m, regions.Permille(100+g.IntN(1401))
		if g.maybe(0.6) { // most of what is promised is promised below four fifths
			l.Fill = regions.Permille(100 + g.IntN(651))
		}
		l.Answer = simulations.Lengths{Median: one(g, 50.0, 150, 400), Sigma: one(g, 0, 0.8)}
		l.Prompt = simulations.Lengths{Median: one(g, 100.0, 500, 2000), Sigma: one(g, 0, 1.0)}
		l.Streams = one(g, 0, 500, regions.Whole, regions.Whole)
		for range 10 {
			n, err := requests(d, &l)
			if err != nil {
				return err
			}
			if n*float64(len(g.models)) <= most {
				break
			}
			l.Answer.Median *= 2 // longer ones hold the same slots with fewer
		}
		if l.Answer.Median > 400 {
			l.Answer.Sigma = 0 // else some last for longer than a run waits for them
		}
		if l.Streams < regions.Whole {
			// The first byte of an answer in one piece is its last.
			l.Answer.Sigma, d.Clients.SDK.First = 0, 5*time.Minute
		}
		d.Load = append(d.Load, l)
	}
	return nil
}

// requests is about how many requests a load has.
func requests(d *simulations.Drill, l *simulations.Load) (float64, error) {
	rate := 0.0
	for _, r := range d.World.Regions {
		for _, m := range r.Models {
			if m.Name != l.Model {
				continue
			}
			kind, err := gpu.ByName(m.GPU)
			if err != nil {
				return 0, err
			}
			slots := float64(l.Fill) / float64(regions.Whole) * float64(m.Slots)
			rate += float64(m.Pods) * slots / kind.Residence(workload.Mean(l.Prompt), workload.Mean(l.Answer), slots).Seconds()
		}
	}
	return rate * d.For.Seconds(), nil
}
