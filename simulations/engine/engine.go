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

	"github.com/rhumb-lb/rhumb/director/mind"
	"github.com/rhumb-lb/rhumb/gossip/mesh"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/override"
	"github.com/rhumb-lb/rhumb/regions/proxy/budget"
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

// Observer is told what happens in a world as it happens; what is nil is not told. It may
// look at the world, by what a [Policy] may and by Left and Life, and changes nothing:
// a run is the same with it and without.
type Observer struct {
	// Begin is called before anything happens, Second each second, and End when all has
	// ended.
	Begin, Second, End func(*World)
	// Began and Ended are of a request, by a number of its own.
	Began func(request uint64)
	Ended func(request uint64, r simulations.Request)
	// Answered is of a name server or redirector, whether or not it had an answer.
	Answered func(ns int, q Question, a Answer, ok bool)
	// Planned is of a director of Rhumb.
	Planned func(Planning)
	// Entered is of a request at a gateway, a guest or not.
	Entered func(at Process, m regions.ModelName)
	// Repeated is of another attempt at a request that a gateway's budget allowed.
	Repeated func(Repeat)
	// Spilled is of a place in another region; ended is called when it is given back.
	Spilled func(Spill) (ended func())
}

// Planning is a plan that a director has made.
type Planning struct {
	Director int
	Life     int       // how often the director was started
	Now      time.Time // by its clock
	mind.Change
}

// Process is an agent's process.
type Process struct {
	Agent regions.AgentID
	Epoch uint64
}

func (a *agent) process() Process { return Process{a.id, a.epoch} }

// Repeat is another attempt at a request, after one that ended How, at a gateway that has
// so many requests of the model.
type Repeat struct {
	Process
	Model   regions.ModelName
	How     budget.How
	Running int
	// Right tells, later, that another pod has served what an attempt ended with a doubt of.
	Right bool
}

// Spill is a place that an agent's row gave to a request.
type Spill struct {
	Process
	Source, To regions.ID
	Model      regions.ModelName
	Guest      bool // the request came from another region already
	Must       bool // there was no pod to wait for
	Budget     regions.MilliSlots
	Counted    time.Duration // when the gateway last heard what is free elsewhere, and counted what it had there
}

// Life is how often a director of Rhumb was started, 0 while it does not run.
func (w *World) Life(director int) int {
	if d := w.directors[director]; !d.down {
		return d.life
	}
	return 0
}

// Left says what is held in the regions: sequences on pods, and what gateways count.
func (w *World) Left() []string {
	var out []string
	for _, r := range w.regions {
		for _, p := range r.pods {
			if n := p.gpu.Running() + p.gpu.Waiting(); n+len(p.stays) > 0 {
				out = append(out, fmt.Sprintf("pod %s has %d sequences and %d requests", p.id, n, len(p.stays)))
			}
		}
		for _, a := range r.all() {
			waiting := 0
			for _, n := range a.lines.Waiting() {
				waiting += n
			}
			if waiting+len(a.stays)+len(a.pool.Loads())+len(a.spill.Out())+len(a.guests.Counts()) > 0 {
				out = append(out, fmt.Sprintf("agent %s: %d wait, %d stay, loads %v, out %v, guests %v",
					a.id, waiting, len(a.stays), a.pool.Loads(), a.spill.Out(), a.guests.Counts()))
			}
		}
	}
	return out
}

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
