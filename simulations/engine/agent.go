package engine

import (
	"fmt"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/admit"
	"github.com/rhumb-lb/rhumb/regions/clients"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/probe"
	"github.com/rhumb-lb/rhumb/regions/proxy/budget"
	"github.com/rhumb-lb/rhumb/regions/proxy/place"
	"github.com/rhumb-lb/rhumb/regions/scale"
	"github.com/rhumb-lb/rhumb/regions/spill"
)

// agent is one agent of a region: the deciding parts of the real one, with the engine's
// clock and network around them.
type agent struct {
	w       *World
	region  *region
	id      regions.AgentID
	pool    *pool.Pool
	lines   *admit.Lines
	spill   *spill.Spiller
	counted time.Duration // see [Spill]
	places  place.Places
	guests  place.Guests
	budgets budget.Models
	watch   map[*pod]*watch
	admit   admit.Options
	ended   bool
	aside   bool                       // takes no requests from clients and says nothing: it begins, or ends
	stays   []*stay                    // requests that are here
	freed   map[regions.ModelName]bool // the line is to be looked at

	clients        *clients.Table // of this process
	epoch, version uint64
	others         regions.Snapshot // what it has heard of the fleet
	urgent         urgent           // what its last digest said
	facts          *scale.Facts     // what an autoscaler is told, if there is one
}

func newAgent(r *region, i int) *agent {
	a := &agent{
		w: r.w, region: r, id: regions.AgentID(fmt.Sprintf("%s/%c", r.spec.Name, 'a'+i)), epoch: 1,
		watch: map[*pod]*watch{}, freed: map[regions.ModelName]bool{}, clients: clients.New(r.w.clock.Time()),
	}
	o := pool.DefaultOptions()
	for _, m := range r.spec.Models {
		o.Models = append(o.Models, m.Name)
	}
	o.Seed = r.w.rng.Uint64()
	o.OnFree = a.free
	r.balances(&o)
	a.pool = pool.New(o)
	a.spill = spill.New(spill.Options{Region: r.spec.Name, Agent: a.id, Snapshot: func() regions.Snapshot { return a.others }, Trips: func() []regions.Trip { return a.w.trips }})
	a.places = place.Places{Pool: a.pool, Guests: &a.guests}
	a.admit = admit.DefaultOptions()
	switch f, own := r.w.policy.(Forwarder); {
	case own:
		a.places.Spill, a.admit = f.Forward(r.index, a.admit)
	case r.w.drill.World.Forward && r.w.native() && !r.w.rhumb().Alone:
		a.places.Spill = overflow{a.spill, a}
	}
	a.admit.Rand = func(n time.Duration) time.Duration { return time.Duration(r.w.rng.Int64N(int64(n))) }
	a.lines = admit.NewLines(a.admit)
	return a
}

// start begins what the agent does by itself.
func (a *agent) start() {
	a.discover()
	now := a.w.clock.Now()
	alive := func(do func()) func() bool {
		return func() bool {
			if a.ended {
				return false
			}
			do()
			return true
		}
	}
	phase := func(of time.Duration) time.Duration { return now + time.Duration(a.w.rng.Int64N(int64(of))) }
	a.w.clock.Every(phase(tickEvery), tickEvery, alive(a.tick))
	a.w.clock.Every(phase(regions.StatusEvery), regions.StatusEvery, alive(a.publish))
	if len(a.region.agents) > 1 {
		a.w.clock.Every(phase(shareEvery), shareEvery, alive(a.share))
	}
}

const (
	// tickEvery is how often the pool is told the time, as the real agent does.
	tickEvery = 100 * time.Millisecond
	// shareEvery is how often agents of a region tell each other what they have on the
	// pods while that changes, which it does all the time.
	shareEvery = 50 * time.Millisecond
)

// kill ends the process. Its clients' connections are reset.
func (a *agent) kill() {
	a.ended = true
	for len(a.stays) > 0 {
		s := a.stays[len(a.stays)-1]
		s.count()
		s.abandon(regions.EndClientGone)
		s.end(broken)
	}
}

// free has those looked at who wait for a model, after what goes on at the moment.
func (a *agent) free(m regions.ModelName) {
	if a.freed[m] {
		return
	}
	a.freed[m] = true
	a.w.clock.After(0, func() {
		delete(a.freed, m)
		if !a.ended {
			a.lines.Free(a.w.clock.Time(), m)
		}
	})
}

// discover takes in which pods there are.
func (a *agent) discover() {
	var set []regions.Pod
	known := map[*pod]*watch{}
	for _, p := range a.region.pods {
		set = append(set, regions.Pod{
			ID: p.id, HTTP: p.at, Models: []regions.PodModel{{Name: p.model.Name, Slots: p.model.Slots}}, Terminating: p.leaves,
		})
		x := a.watch[p]
		if x == nil {
			x = &watch{agent: a, pod: p}
		}
		known[p] = x
	}
	for p, x := range a.watch {
		x.ended = known[p] == nil
	}
	a.watch = known
	a.pool.SetPods(a.w.clock.Time(), set)
	for _, p := range a.region.pods { // in order, since probes draw
		if x := known[p]; x.state == (probe.State{}) {
			x.plan(0)
		}
	}
}

// tick does what time alone brings.
func (a *agent) tick() {
	a.pool.Tick(a.w.clock.Time())
	select {
	case <-a.pool.Changed():
		a.news()
	default:
	}
}

// changeAfter are when a change is said: at once, and again lest packets are lost.
var changeAfter = [...]time.Duration{0, 100 * time.Millisecond, 300 * time.Millisecond}

// news says a change.
func (a *agent) news() {
	for _, d := range changeAfter {
		a.w.clock.After(d, func() {
			if !a.ended {
				a.publish()
			}
		})
	}
}

// publish says how the region does, to whoever directs.
func (a *agent) publish() {
	now := a.w.clock.Time()
	a.spill.Divide(now)
	a.spill.Replan(now)
	if at := a.w.clock.Now(); at-a.counted >= director.SpillLifetime { // then it has planned by itself
		a.counted = at
	}
	if a.aside {
		return
	}
	a.version++
	s := a.status(now)
	a.w.heard(a, s)
	if a.w.native() {
		a.digest(s)
	}
}

// status is what the agent says of its region.
func (a *agent) status(now time.Time) *regions.Status {
	models := a.pool.Models(now, a.lines.Waiting())
	if a.region.spec.Autoscale != nil {
		a.facts = a.count(now, models)
	}
	if a.region.lie != 1 {
		for i := range models {
			models[i].Slots = regions.MilliSlots(float64(models[i].Slots) * a.region.lie)
		}
	}
	return &regions.Status{
		Agent: a.id, Region: a.region.spec.Name, Epoch: a.epoch, Version: a.version, Protocol: regions.ProtocolVersion,
		Location: a.region.place, Endpoints: []regions.Endpoint{a.region.endpoint}, Models: models, Draining: a.region.drained,
	}
}

// count gathers what the demand is made from, as the real agent does.
func (a *agent) count(now time.Time, models []regions.ModelStatus) *scale.Facts {
	in, out, refused := a.guests.Counts(), a.spill.Out(), a.lines.Refused(now)
	f := &scale.Facts{At: now, Complete: true}
	for _, m := range models {
		f.Models = append(f.Models, scale.Model{
			Name: m.Name, InFlight: m.InFlight, Queued: m.Queued,
			Refused: uint32(refused[m.Name]), SpilledOut: out[m.Name], SpilledIn: uint32(max(0, in[m.Name])),
		})
	}
	return f
}

// share tells the other agents of the region what this one has on the pods.
func (a *agent) share() {
	for _, other := range a.region.all() {
		if other != a && !other.ended {
			other.pool.SetPeers(a.w.clock.Time(), a.peer(), a.pool.Loads())
		}
	}
}

// peer is what the others call the agent's process: the next one is another.
func (a *agent) peer() string {
	if a.epoch == 1 {
		return string(a.id)
	}
	return fmt.Sprintf("%s %d", a.id, a.epoch)
}

const (
	// beginning is how long an agent's process takes until it is ready.
	beginning = time.Second
	// agentGrace is how long one that ends waits for its streams, as the real one does.
	agentGrace = 10 * time.Minute
)

// upgrade replaces the agents from one on, one after another: each new process begins with
// an empty memory beside the old one, which ends with its streams.
func (r *region) upgrade(i int, every time.Duration) {
	if i == len(r.agents) || r.down {
		return
	}
	old, next := r.agents[i], newAgent(r, i)
	next.epoch, next.aside = old.epoch+1, true
	r.aside = append(r.aside, next)
	next.start()
	if len(r.agents) == 1 {
		r.w.clock.Every(r.w.clock.Now(), shareEvery, func() bool { old.share(); return !old.ended })
	}
	r.w.clock.After(beginning, func() {
		if old.ended || next.ended {
			return // the region was lost in the meantime
		}
		r.w.recorder.Event(r.w.clock.Now(), "%s restarted", old.id)
		r.agents[i], r.aside[slices.Index(r.aside, next)] = next, old
		old.aside, next.aside = true, false
		next.publish()
		old.retire()
		r.w.clock.After(every, func() { r.upgrade(i+1, every) })
	})
}

// retire ends an agent when its streams have, or when it has waited for long enough.
func (a *agent) retire() {
	end := a.w.clock.Now() + agentGrace
	a.w.clock.Every(a.w.clock.Now(), time.Second, func() bool {
		switch {
		case a.ended:
			return false
		case len(a.stays) > 0 && a.w.clock.Now() < end:
			return true
		}
		a.kill()
		a.region.aside = slices.DeleteFunc(a.region.aside, func(x *agent) bool { return x == a })
		for _, other := range a.region.agents {
			other.pool.ForgetPeer(a.peer())
		}
		return false
	})
}
