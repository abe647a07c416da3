// Package engine runs drills in virtual time. The deciding code is the one of
// production: pools, lines, spillover, probes' and directors' judgement, plans, decisions
// and their scopes. What is outside of it is modelled: the network, resolvers and
// clients, pods with their batches, gossip, and the autoscaler of Kubernetes. The same
// drill and policy give the same result to the byte.
package engine

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/mesh"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/override"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine/clock"
	"github.com/rhumb-lb/rhumb/simulations/engine/network"
)

// clockEpoch is when virtual time begins.
var clockEpoch = clock.Epoch

// World is a drill's world while it runs.
type World struct {
	// mute has regions answer directors' probes without their status: what these know is by gossip
	// alone then, to be held against members that do nothing else.
	mute bool

	drill     *simulations.Drill
	policy    Policy
	router    Router // the policy, if it is one
	clock     clock.Clock
	rng       *rand.Rand
	net       *network.Network
	people    people
	regions   []*region
	byName    map[regions.ID]*region
	directors []*site
	loads     []*load
	recorder  *simulations.Recorder
	order     [][]int             // by cell: name servers, the nearest first
	nearest   []int               // by cell: the region
	trips     []regions.Trip      // between regions, as their agents say
	patience  *clock.Line[try]    // of clients, for the first byte
	idle      []*request          // that have ended
	open      int                 // requests under way
	made      uint64              // requests so far
	unsaid    []override.Override // by operators, for want of a director
	watch     Observer
}

// Run runs a drill with a policy, until ctx ends. Progress, if not nil, is told the
// virtual time now and then.
func Run(ctx context.Context, d *simulations.Drill, p Policy, progress func(time.Duration)) (*simulations.Result, error) {
	return Watch(ctx, d, p, Observer{Second: func(w *World) {
		if progress != nil {
			progress(min(w.clock.Now(), d.For))
		}
	}})
}

// Watch is Run, of which an observer is told.
func Watch(ctx context.Context, d *simulations.Drill, p Policy, o Observer) (*simulations.Result, error) {
	w, err := newWorld(d, p)
	if err != nil {
		return nil, err
	}
	if w.watch = o; o.Begin != nil {
		o.Begin(w)
	}
	w.begin()
	const step = time.Second
	// What has arrived by the end is waited for: a request counts by its arrival.
	sdk := &d.Clients.SDK
	patience := time.Duration(1+sdk.Retries) * (sdk.Connect + sdk.First)
	for t := step; t <= d.For || w.open > 0 && t <= d.For+patience+afterwards; t += step {
		w.clock.Run(t)
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if o.Second != nil {
			o.Second(w)
		}
	}
	result := w.recorder.Result(p.Name(), false)
	result.Steps = w.clock.Done()
	if o.End != nil {
		w.clock.Run(w.clock.Now() + settled)
		o.End(w)
	}
	return result, nil
}

// settled is how long after the last request has ended nothing is on its way any more:
// words between regions are there, and places that were given back are counted.
const settled = 15 * time.Second

// afterwards is for how long answers are waited for that begin as late as their clients have
// patience: the longest are of some thousand tokens.
const afterwards = 5 * time.Minute

func newWorld(d *simulations.Drill, p Policy) (*World, error) {
	if err := possible(d); err != nil {
		return nil, err
	}
	w := &World{drill: d, policy: p, rng: rand.New(rand.NewPCG(d.Seed, 1)), byName: map[regions.ID]*region{}}
	w.patience = clock.NewLine(&w.clock, d.Clients.SDK.First, late)
	var err error
	if w.people, err = newPeople(d, rand.New(rand.NewPCG(d.Seed, peopleStream))); err != nil {
		return nil, err
	}
	var ids []regions.ID
	for i := range d.World.Regions {
		r, err := w.newRegion(i, &d.World.Regions[i])
		if err != nil {
			return nil, err
		}
		w.regions = append(w.regions, r)
		w.byName[r.spec.Name] = r
		ids = append(ids, r.spec.Name)
	}
	for i, spec := range d.World.Directors {
		at, err := d.Locate(spec.At)
		if err != nil {
			return nil, err
		}
		code := spec.At
		if r := w.byName[regions.ID(code)]; r != nil {
			code = r.spec.At
		}
		w.directors = append(w.directors, &site{w: w, index: i, name: spec.Name, at: code, place: at})
	}
	if err := w.connect(); err != nil {
		return nil, err
	}
	w.recorder = simulations.NewRecorder(d, ids)
	w.arrange()
	for _, r := range w.regions {
		if err := r.begin(); err != nil {
			return nil, err
		}
	}
	for i := range d.Load {
		l, err := w.newLoad(&d.Load[i], i)
		if err != nil {
			return nil, err
		}
		w.loads = append(w.loads, l)
	}
	return w, nil
}

// connect lays the network between all that there is.
func (w *World) connect() error {
	measured, err := network.ReadMatrix(w.drill.World.Network.Matrix)
	if err != nil {
		return fmt.Errorf("world.network.matrix: %w", err)
	}
	o := network.Options{
		Measured: measured, Jitter: w.drill.World.Network.Jitter, Loss: share(w.drill.World.Network.Loss),
		Rand: rand.New(rand.NewPCG(w.drill.Seed, 3)),
	}
	for _, c := range w.people.cells {
		o.Cells = append(o.Cells, network.Spot{At: c.Location, Known: c.Known})
	}
	for _, r := range w.regions {
		o.Regions = append(o.Regions, network.Spot{At: r.place, Known: true, Code: r.spec.At})
	}
	for _, d := range w.directors {
		o.Directors = append(o.Directors, network.Spot{At: d.place, Known: true, Code: d.at})
	}
	w.net = network.New(o)
	return nil
}

// measure has the regions' agents say how far these are from each other.
func (w *World) measure() {
	all := make([]mesh.Said, len(w.regions))
	for i, r := range w.regions {
		c := &wire.Coord{}
		for j, other := range w.regions {
			if i != j {
				c.Regions = append(c.Regions, wire.RegionHash(other.spec.Name))
				c.Rtt = append(c.Rtt, uint32(r.bent(regions.MicrosOf(w.net.Peers[i][j]))))
			}
		}
		all[i] = mesh.Said{Region: r.spec.Name, Coord: c}
	}
	w.trips = mesh.Trips(all)
}

// share is thousandths as a number.
func share(p regions.Permille) float64 { return float64(p) / float64(regions.Whole) }

// native reports that Rhumb's own directors direct.
func (w *World) native() bool { return w.rhumb() != nil }

// rhumb is the policy if Rhumb's own directors direct, or nil.
func (w *World) rhumb() *Rhumb {
	if own, ok := w.policy.(interface{ native() *Rhumb }); ok {
		return own.native()
	}
	return nil
}

// arrange finds what is nearest to what.
func (w *World) arrange() {
	for cell := range w.people.cells {
		order := make([]int, len(w.directors))
		for i := range order {
			order[i] = i
		}
		slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(w.net.Askers[cell][a], w.net.Askers[cell][b]) })
		w.order = append(w.order, order)
		near := 0
		for r := range w.regions {
			if w.net.Clients[cell][r] < w.net.Clients[cell][near] {
				near = r
			}
		}
		w.nearest = append(w.nearest, near)
	}
}

// begin plans what the world does by itself.
func (w *World) begin() {
	w.measure()
	w.policy.Begin(w)
	w.router, _ = w.policy.(Router)
	for _, l := range w.loads {
		l.begin()
	}
	for i := range w.drill.Timeline {
		f := &w.drill.Timeline[i]
		w.clock.At(f.At, func() { w.strike(f) })
	}
	w.clock.Every(0, measureEvery, func() bool {
		for i, r := range w.regions {
			load, slots := r.capacity()
			w.recorder.Load(w.clock.Now(), i, load, slots)
		}
		return w.clock.Now() < w.drill.For
	})
}

// measureEvery is how often the regions' loads are looked at.
const measureEvery = 200 * time.Millisecond

// askTime is how long a question to a name server takes.
func (w *World) askTime(cell, ns int) time.Duration { return w.net.Asker(cell, ns) }

// sorted are a map's keys in order, so that nothing depends on a map's own.
func sorted[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }
