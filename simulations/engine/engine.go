// Package engine runs drills in virtual time. The same drill and policy always give
// byte-identical results.
//
// Decisions are made by production code: pod pools, admission queues, spillover, health
// evaluation, planning and DNS answers. The network, resolvers, clients, GPU batching, gossip
// and the Kubernetes autoscaler are modelled.
//
// A request passes through load.go, client.go, resolver.go or connect.go, gateway.go, attempt.go and pod.go.
// Health information passes through probe.go, agent.go, gossip.go and director.go.
// A [Site] runs the same agents on pods and requests that its caller describes in Go.
package engine

import (
	"cmp"
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/heartbeat"
	"github.com/rhumb-lb/rhumb/gossip/mesh"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine/clock"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
	"github.com/rhumb-lb/rhumb/simulations/engine/network"
)

// clockEpoch is when virtual time begins.
var clockEpoch = clock.Epoch

// World is the state of a running simulation.
type World struct {
	// gossipOnly omits statuses from probe responses, so that directors receive them only by gossip. Tests
	// use it to compare the simulated gossip with real gossip.
	gossipOnly bool
	// Only a site sets these; see [SiteOptions].
	hardware                         gpu.Hardware // see Variant
	tunePool                         func(*pool.Options)
	standalone, isolated, takesTurns bool

	drill             *simulations.Drill
	policy            Policy
	router            Router   // the policy, if it implements Router
	balancer          Balancer // the policy, if it implements Balancer
	clock             *clock.Clock
	rng               *rand.Rand
	net               *network.Network
	population        population
	regions           []*region
	byName            map[core.RegionID]*region
	nameTable         *names.Table // see [World.modelNames]
	directors         []*directorNode
	providers         []*provider
	loads             []*load
	recorder          *simulations.Recorder
	order             [][]int     // for each cell, the name servers, nearest first
	nearest           []int       // for each cell, the nearest region
	trips             []core.Trip // region-to-region RTTs as reported by agents
	firstByteTimeouts *clock.Line[try]
	idle              []*request          // finished requests, for reuse
	open              int                 // requests in flight
	requestCount      uint64              // requests so far
	pendingOverrides  []override.Override // operator overrides not yet delivered to a director
	observer          Observer
}

// Run runs a drill under a policy until it finishes or ctx is canceled. If progress is not nil,
// it is called every virtual second.
func Run(ctx context.Context, d *simulations.Drill, p Policy, progress func(time.Duration)) (*simulations.Result, error) {
	return new(Files).Run(ctx, d, p, progress)
}

// Watch is like [Run] but reports events to an observer.
func Watch(ctx context.Context, d *simulations.Drill, p Policy, o Observer) (*simulations.Result, error) {
	return new(Files).watch(ctx, d, p, o)
}

func (f *Files) watch(ctx context.Context, d *simulations.Drill, p Policy, o Observer) (*simulations.Result, error) {
	w, err := f.newWorld(d, p, gpu.Hardware{})
	if err != nil {
		return nil, err
	}
	return w.run(ctx, o)
}

// Variant sets a run of [WatchPaired] apart from others of the same drill.
type Variant struct {
	// Draws changes the random choices of the running fleet.
	Draws uint64
	// Hardware, unless it is zero, replaces the speed of the drill's pods, which then run step by step.
	Hardware gpu.Hardware
}

// WatchPaired is like [Watch], for runs that are compared with each other. Whatever the policy, the drill's seed gives
// them the same clients, and requests of the same times and sizes.
func WatchPaired(ctx context.Context, d *simulations.Drill, p Policy, o Observer, v Variant) (*simulations.Result, error) {
	w, err := new(Files).newWorld(d, p, v.Hardware)
	if err != nil {
		return nil, err
	}
	w.rng = rand.New(rand.NewPCG(w.rng.Uint64(), v.Draws))
	for _, l := range w.loads {
		l.talkDraws = rand.New(rand.NewPCG(l.rng.Uint64(), v.Draws))
	}
	return w.run(ctx, o)
}

func (w *World) run(ctx context.Context, o Observer) (*simulations.Result, error) {
	d := w.drill
	if w.observer = o; o.Begin != nil {
		o.Begin(w)
	}
	w.begin()
	const step = time.Second
	// Results include every request that arrived during the drill, so run past the end until the
	// requests in flight finish.
	sdk := &d.Clients.SDK
	clientTimeout := time.Duration(1+sdk.Retries) * (sdk.Connect + sdk.First)
	for t := step; t <= d.For || w.open > 0 && t <= d.For+clientTimeout+maxResponseTime; t += step {
		w.clock.Run(t)
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if o.Second != nil {
			o.Second(w)
		}
	}
	result := w.recorder.Result(w.policy.Name(), false)
	result.Steps = w.clock.Done()
	if o.End != nil {
		w.clock.Run(w.clock.Now() + settleTime)
		o.End(w)
	}
	return result, nil
}

// settleTime is the time after the last request by which all messages between regions have
// arrived and all released leases are accounted for.
const settleTime = 15 * time.Second

// maxResponseTime is the time allowed for a response to finish after its first byte, which may arrive just
// before the client's timeout. It is enough for the longest responses, which have a few thousand tokens.
const maxResponseTime = 5 * time.Minute

// newWorld builds the fleet, clients and network of a drill, ready to begin.
func (f *Files) newWorld(d *simulations.Drill, p Policy, hardware gpu.Hardware) (*World, error) {
	if err := checkFaults(d); err != nil {
		return nil, err
	}
	w := &World{drill: d, policy: p, hardware: hardware, rng: rand.New(rand.NewPCG(d.Seed, 1)), providers: newProviders(d), byName: map[core.RegionID]*region{}}
	// The fleet starts before the clients. A real director does not answer until every region has had time to
	// report, because its first plan would send all clients to the first region that it hears from.
	w.clock = new(clock.StartingAt(-heartbeat.SyncGrace))
	w.balancer, _ = p.(Balancer)
	w.firstByteTimeouts = clock.NewLine(w.clock, d.Clients.SDK.First, onFirstByteTimeout)
	var err error
	if w.population, err = newPopulation(d, rand.New(rand.NewPCG(d.Seed, populationStream))); err != nil {
		return nil, err
	}
	spots, err := locations(d)
	if err != nil {
		return nil, err
	}
	var ids []core.RegionID
	for i := range d.World.Regions {
		r := w.newRegion(i, &d.World.Regions[i], spots.Regions[i].At)
		w.regions = append(w.regions, r)
		w.byName[r.spec.Name] = r
		ids = append(ids, r.spec.Name)
	}
	for i, spec := range d.World.Directors {
		w.directors = append(w.directors, &directorNode{w: w, index: i, name: spec.Name, location: spots.Directors[i].At})
	}
	if spots.Measured, err = f.matrix(d); err != nil {
		return nil, err
	}
	spots.Jitter = d.World.Network.Jitter
	spots.Loss = share(d.World.Network.Loss)
	spots.Rand = rand.New(rand.NewPCG(d.Seed, 3))
	w.net = network.New(spots)
	w.recorder = simulations.NewRecorder(d, ids)
	w.rankByDistance()
	for _, r := range w.regions {
		if err := r.begin(); err != nil {
			return nil, err
		}
	}
	for i := range d.Load {
		l, err := w.newLoad(f, i)
		if err != nil {
			return nil, err
		}
		w.loads = append(w.loads, l)
	}
	return w, nil
}

// measureRTTs recomputes the region-to-region RTTs that agents report.
func (w *World) measureRTTs() {
	all := make([]mesh.Said, len(w.regions))
	for i, r := range w.regions {
		c := &wire.Coord{}
		for j, other := range w.regions {
			if i != j {
				c.Regions = append(c.Regions, wire.RegionHash(other.spec.Name))
				c.Rtt = append(c.Rtt, uint32(r.reportedRTT(core.MicrosOf(w.net.Peers[i][j]))))
			}
		}
		all[i] = mesh.Said{Region: r.spec.Name, Coord: c}
	}
	w.trips = mesh.Trips(all)
}

// share converts thousandths to a fraction.
func share(p core.Permille) float64 { return float64(p) / float64(core.Whole) }

// native reports whether the policy uses Rhumb's directors.
func (w *World) native() bool { return w.rhumb() != nil }

// rhumb returns the policy as a *Rhumb, or nil if it does not use Rhumb's directors.
func (w *World) rhumb() *Rhumb {
	if own, ok := w.policy.(interface{ native() *Rhumb }); ok {
		return own.native()
	}
	return nil
}

// rankByDistance computes each cell's name server order and nearest region.
func (w *World) rankByDistance() {
	for cell := range w.population.cells {
		order := make([]int, len(w.directors))
		for i := range order {
			order[i] = i
		}
		slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(w.net.Askers[cell][a], w.net.Askers[cell][b]) })
		w.order = append(w.order, order)
		rtts := w.net.Clients[cell]
		w.nearest = append(w.nearest, slices.Index(rtts, slices.Min(rtts)))
	}
}

// begin starts the policy and schedules the load, the faults and load sampling.
func (w *World) begin() {
	w.measureRTTs()
	w.policy.Begin(w)
	w.router, _ = w.policy.(Router)
	w.clock.Run(0)
	for _, l := range w.loads {
		l.begin()
	}
	for i := range w.drill.Timeline {
		f := &w.drill.Timeline[i]
		w.clock.At(f.At, func() { w.inject(f) })
	}
	w.clock.Every(0, measureEvery, func() bool {
		for i, r := range w.regions {
			load, slots := r.capacity()
			w.recorder.Load(w.clock.Now(), i, load, slots)
		}
		return w.clock.Now() < w.drill.For
	})
}

// measureEvery is the interval between samples of region load.
const measureEvery = 200 * time.Millisecond

// sorted returns the keys of m in order, to keep iteration deterministic.
func sorted[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }
