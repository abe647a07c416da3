package engine

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director/geo/places"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/balance"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/scale"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
	"github.com/rhumb-lb/rhumb/simulations/engine/hpa"
)

// region is one region: its pods, and the agents before them.
type region struct {
	w        *World
	index    int
	spec     *simulations.Region
	place    regions.Location
	endpoint regions.Endpoint
	pods     []*pod
	agents   []*agent
	aside    []*agent // processes that begin or end
	turn     int      // which agent takes the next request
	down     bool     // its processes are killed
	losses   int      // faults that keep it down
	hides    int      // faults that hide it
	drains   int      // faults that drain it
	skies    []*simulations.Fault
	since    time.Duration // when they were started: what was connected before is not any more
	drained  bool
	lie      float64 // what its status says of its slots over the truth
	bends    float64 // what it says of its distances over the truth
	made     int     // pods so far
	asks     map[regions.ModelName]asking
}

func (w *World) newRegion(i int, spec *simulations.Region) (*region, error) {
	at, err := places.Lookup(spec.At)
	if err != nil {
		return nil, err
	}
	addr := netip.AddrFrom4([4]byte{203, byte(i >> 8), byte(i), 1})
	return &region{
		w: w, index: i, spec: spec, place: at, drained: spec.Drained, lie: 1, bends: 1, asks: map[regions.ModelName]asking{},
		endpoint: regions.Endpoint{Scheme: "https", Host: string(spec.Name) + ".example", Port: 443, Addrs: []netip.Addr{addr}},
	}, nil
}

// begin makes the pods and agents.
func (r *region) begin() error {
	for i := range r.spec.Models {
		kind, err := gpu.ByName(r.spec.Models[i].GPU)
		if err != nil {
			return err
		}
		for range r.spec.Models[i].Pods {
			r.newPod(&r.spec.Models[i], kind).state = up
		}
	}
	for i := range r.spec.Agents {
		r.agents = append(r.agents, newAgent(r, i))
	}
	for _, a := range r.agents {
		a.start()
	}
	r.autoscale()
	return nil
}

// autoscale has Kubernetes scale the pods of each model by what the agents say of demand,
// as its HorizontalPodAutoscaler does. What it calls the deployment's replicas are here the
// pods that nobody has told to end.
func (r *region) autoscale() {
	spec := r.spec.Autoscale
	if spec == nil {
		return
	}
	for i := range r.spec.Models {
		m := &r.spec.Models[i]
		s := &hpa.Autoscaler{Options: hpa.DefaultOptions()}
		s.Min, s.Max, s.Down.Window = spec.Min, spec.Max, spec.Stabilise
		s.Target = share(spec.Target) * float64(m.Slots)
		r.w.Every(hpa.SyncEvery, func() {
			if r.down {
				return // and its Kubernetes with it
			}
			total, err := r.demand(m.Name)
			have, now := len(r.staying(m.Name)), r.w.clock.Now()
			if want := s.Step(now, have, total, err == nil); want != have {
				r.w.recorder.Event(now, "%s: autoscaler set %d pods (was %d) for %s", r.spec.Name, want, have, m.Name)
				r.scale(m.Name, want, spec.Start)
			}
		})
	}
}

// demand is what the agents of a region say of it together, in slots. It is not known if
// one of them does not know.
func (r *region) demand(m regions.ModelName) (float64, error) {
	total := 0.0
	for _, a := range r.agents {
		slots, err := scale.Demand(a.facts, r.w.clock.Time())
		if err != nil {
			return 0, fmt.Errorf("agent %s: %w", a.id, err)
		}
		for _, s := range slots {
			if s.Model == m {
				total += float64(s.Demand) / float64(regions.Slots(1))
			}
		}
	}
	return total, nil
}

// staying are the pods of a model, or all, that nobody has told to end.
func (r *region) staying(m regions.ModelName) []*pod {
	var out []*pod
	for _, p := range r.pods {
		if (m == "" || p.model.Name == m) && !p.leaves {
			out = append(out, p)
		}
	}
	return out
}

// scale makes the pods of a model as many as wanted. New ones serve after a while, which
// is their kind's if none is given.
func (r *region) scale(m regions.ModelName, to int, start time.Duration) {
	have := r.staying(m)
	// As Kubernetes does, those that don't serve yet go first, and then the newest.
	slices.SortStableFunc(have, func(a, b *pod) int { return cmp.Compare(a.unready(), b.unready()) })
	for len(have) > to {
		have[len(have)-1].end(podGrace)
		have = have[:len(have)-1]
	}
	i := slices.IndexFunc(r.spec.Models, func(x simulations.Model) bool { return m == "" || x.Name == m })
	for n := len(have); n < to; n++ {
		kind, err := gpu.ByName(r.spec.Models[i].GPU)
		if err != nil {
			return // it was checked when the world was made
		}
		p := r.newPod(&r.spec.Models[i], kind)
		r.w.clock.After(0, func() { p.start(cmp.Or(start, kind.Load)) })
	}
	r.found()
}

// podGrace is what the deployment's pods have to finish what they have.
const podGrace = 10 * time.Minute

// agent takes turns, as a load balancer before them does.
func (r *region) agent() *agent {
	r.turn++
	return r.agents[r.turn%len(r.agents)]
}

// all are the agents' processes.
func (r *region) all() []*agent {
	if len(r.aside) == 0 {
		return r.agents
	}
	return slices.Concat(r.agents, r.aside)
}

// kill ends all processes of the region; what they had is lost.
func (r *region) kill() {
	r.losses++
	r.down = true
	for _, a := range r.all() { // first: nobody goes on with what the pods had
		a.kill()
	}
	r.aside = nil
	for _, p := range r.pods {
		p.kill()
	}
}

// revive starts them again, with models that take their time to load, once the last of the
// faults that have killed them is over.
func (r *region) revive() {
	if r.losses--; r.losses > 0 {
		return
	}
	r.down, r.since = false, r.w.clock.Now()
	for i := range r.agents {
		epoch := r.agents[i].epoch
		r.agents[i] = newAgent(r, i)
		r.agents[i].epoch = epoch + 1
	}
	for _, p := range r.pods {
		if !p.leaves {
			p.load()
		}
	}
	for _, a := range r.agents {
		a.start()
	}
}

// found tells the agents which pods there are.
func (r *region) found() {
	for _, a := range r.all() {
		a.discover()
	}
}

// pod finds a pod by its name, nil if it is gone.
func (r *region) pod(id regions.PodID) *pod {
	for _, p := range r.pods {
		if p.id == id {
			return p
		}
	}
	return nil
}

// capacity is the slots of pods that serve, and load what runs or waits.
func (r *region) capacity() (load, slots float64) {
	if r.down {
		return 0, 0
	}
	for _, p := range r.pods {
		if p.leaves {
			continue // what it still has is in nobody's way
		}
		load += float64(p.gpu.Running() + p.gpu.Waiting())
		if p.state == up {
			slots += float64(p.model.Slots)
		}
	}
	for _, a := range r.all() {
		for _, n := range a.lines.Waiting() {
			load += float64(n)
		}
	}
	return load, slots
}

// balances has a pool choose pods as the drill wants it for each model.
func (r *region) balances(o *pool.Options) {
	rng := rand.New(rand.NewPCG(o.Seed, 1))
	o.Selector = func(name regions.ModelName) balance.Selector {
		i := slices.IndexFunc(r.spec.Models, func(m simulations.Model) bool { return m.Name == name && m.Balance != "" })
		if i < 0 {
			return balance.LeastConnections{}
		}
		chosen, _ := balance.ByName(r.spec.Models[i].Balance, rng) // the drill was checked
		return chosen
	}
}
