package engine

import (
	"fmt"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/clients"
	daemon "github.com/rhumb-lb/rhumb/regions/agent"
	"github.com/rhumb-lb/rhumb/regions/agent/probe"
	"github.com/rhumb-lb/rhumb/regions/agent/scale"
	"github.com/rhumb-lb/rhumb/regions/placement"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
	"github.com/rhumb-lb/rhumb/regions/placement/spill"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// agent simulates one agent process. It runs a production [placement.Region] on the engine's clock and network.
type agent struct {
	w          *World
	region     *region
	id         core.AgentID
	local      *placement.Region
	pool       *pool.Pool     // local.Pool
	queues     *admit.Queues  // local.Queue, which a simulation must not block in
	spill      *spill.Spiller // local.Spill
	budgetedAt time.Duration  // when the spillover budgets were last refreshed
	directedAt time.Duration  // when a director last did so
	reports    pool.ReportSchedule
	copied     map[*exchange]copyHistory // the requests that have had a copy during their present silence
	probers    map[*pod]*prober
	ended      bool
	inactive   bool                    // starting or terminating: takes no new requests and publishes no status
	exchanges  []*exchange             // active requests
	freed      map[core.ModelName]bool // models with a queue check already scheduled

	clients        *clients.Table // client statistics of this process
	epoch, version uint64
	heartbeat      statusSender
	view           core.Snapshot // this agent's view of the fleet
	urgent         urgent        // urgent status fields as of the last gossip digest; see agent.digest
	facts          *scale.Facts  // autoscaler inputs; nil without an autoscaler
}

func newAgent(r *region, i int) *agent {
	a := &agent{
		w: r.w, region: r, id: core.AgentID(fmt.Sprintf("%s/%c", r.spec.Name, 'a'+i)), epoch: 1,
		probers: map[*pod]*prober{}, copied: map[*exchange]copyHistory{}, freed: map[core.ModelName]bool{}, clients: clients.New(r.w.clock.Time()),
	}
	o := pool.DefaultOptions()
	for _, m := range r.spec.Models {
		o.Models = append(o.Models, m.Name)
	}
	o.Seed = r.w.rng.Uint64()
	o.OnFree = a.free
	o.WantGauges = a.wantGauges
	o.CacheOverflow = r.cacheOverflow
	o.Infer = r.w.native()
	r.setSelector(&o)
	if r.w.tunePool != nil {
		r.w.tunePool(&o)
	}
	queue := admit.DefaultOptions()
	if !r.w.native() {
		queue = r.w.rivalQueue()
	}
	queue.Now = r.w.clock.Time
	queue.Rand = func(n time.Duration) time.Duration { return time.Duration(r.w.rng.Int64N(int64(n))) }
	local := placement.Options{ID: r.spec.Name, Pool: o, Queue: queue}
	if !r.w.standalone {
		local.Spill = &spill.Options{
			Agent: a.id, Names: r.w.modelNames,
			Snapshot: func() core.Snapshot { return a.view }, Trips: func() []core.Trip { return a.w.trips },
		}
	}
	a.local = placement.New(local)
	a.pool, a.queues, a.spill = a.local.Pool, a.local.Queue.Queues(), a.local.Spill
	switch {
	case !r.w.native():
		a.local.Places.Pool = rivalPool{a.pool}
	case r.w.drill.World.Forward && !r.w.rhumb().Alone:
		a.local.Places.Spill = overflow{Spiller: a.spill, agent: a}
	}
	return a
}

// start discovers pods and schedules the agent's periodic tasks.
func (a *agent) start() {
	a.discover()
	alive := func() bool { return !a.ended }
	a.w.repeat(pool.TickEvery, alive, a.tick)
	a.w.repeat(core.StatusEvery, alive, a.publish)
	if a.w.native() {
		a.w.repeat(scrapeEvery, alive, a.scrape)
		a.w.repeat(pool.CanariesEvery, alive, a.checkSuspicions)
	}
}

// kill ends the process. Its clients' connections are reset.
func (a *agent) kill() {
	a.ended = true
	for len(a.exchanges) > 0 {
		s := a.exchanges[len(a.exchanges)-1]
		s.countTokens()
		s.abandon(core.EndClientGone)
		s.end(broken)
	}
}

// free schedules a check of the model's queue after the current event.
func (a *agent) free(m core.ModelName) {
	if a.freed[m] {
		return
	}
	a.freed[m] = true
	a.w.clock.After(0, func() {
		delete(a.freed, m)
		if !a.ended {
			a.queues.Free(a.w.clock.Time(), m)
		}
	})
}

// discover syncs the pool and the probers with the region's current pods.
func (a *agent) discover() {
	var set []core.Pod
	known := map[*pod]*prober{}
	engines := map[core.PodID]string{}
	for _, p := range a.region.pods {
		set = append(set, p.discovered())
		engines[p.id] = p.spec.Engine
		x := a.probers[p]
		if x == nil {
			x = &prober{agent: a, pod: p}
		}
		known[p] = x
	}
	for p, x := range a.probers {
		x.ended = known[p] == nil
	}
	a.probers = known
	a.pool.SetPods(a.w.clock.Time(), set)
	a.pool.SetEngines(engines)
	for _, p := range a.region.pods { // fixed order keeps the run deterministic
		if x := known[p]; x.state == (probe.State{}) {
			x.schedule(0)
		}
	}
}

// tick advances the pool's timers and announces any resulting change.
func (a *agent) tick() {
	a.pool.Tick(a.w.clock.Time())
	select {
	case <-a.pool.Changed():
		a.announceChange()
	default:
	}
}

// announceChange publishes the status ahead of the regular heartbeat.
func (a *agent) announceChange() {
	a.heartbeat.Changed(a.w.clock.Time())
	a.w.clock.After(0, func() {
		if !a.ended {
			a.publish()
		}
	})
}

// publish refreshes the spillover budgets and sends the agent's status to the directors.
func (a *agent) publish() {
	now := a.w.clock.Time()
	a.local.Tick(now, a.view.Region(a.region.spec.Name))
	if a.local.Places.Spill != nil {
		a.probeLinks()
	}
	if at := a.w.clock.Now(); at-a.directedAt >= director.SpillLifetime { // the agent has replanned locally
		a.budgetedAt = at
	}
	if !a.inactive {
		a.renewStatus(a.status(now))
	}
}

// status builds the agent's status, including the false slot counts that a fault of kind "lie" makes the
// region report.
func (a *agent) status(now time.Time) *core.Status {
	models := a.local.Models(now)
	a.shareSuspicions(models)
	if a.w.native() && !a.w.rhumb().OnlyWhenFull {
		a.local.DescribeTraffic(now, models, a.region.balance)
	}
	if a.region.spec.Autoscale != nil {
		traffic := a.local.Traffic(now)
		traffic.Previous = a.facts
		a.facts = scale.NewFacts(now, true, models, traffic)
	}
	if a.region.slotFactor != 1 {
		for i := range models {
			models[i].Slots = core.MilliSlots(float64(models[i].Slots) * a.region.slotFactor)
		}
	}
	return &core.Status{
		Agent: a.id, Region: a.region.spec.Name, Epoch: a.epoch, Version: a.version, Protocol: core.ProtocolVersion,
		Location: a.region.location, Endpoints: []core.Endpoint{a.region.endpoint}, Models: models, Draining: a.region.drained,
		Geographies: a.region.spec.Geographies,
		Restricted:  len(a.region.spec.Geographies) > 0 || a.local.Places.Spill == nil, // without spillover, every request is bound here
	}
}

// shareLatency is the time that a load report takes to reach the region's other agents.
const shareLatency = time.Millisecond

// loadChanged schedules a load report, unless one is already due or the agent is alone.
func (a *agent) loadChanged() {
	if !a.reports.Changed && len(a.region.allAgents()) > 1 && !a.w.isolated {
		a.reports.Changed = true
		a.scheduleReport()
	}
}

func (a *agent) scheduleReport() {
	if wait := a.reports.Wait(a.w.clock.Time()); wait >= 0 {
		a.w.clock.After(max(wait, shareLatency), a.shareLoads)
	}
}

// shareLoads sends this agent's per-pod load, and the prompt prefixes that it has recently routed, to the
// region's other agents, if a report is still due. Every report is taken to fit in one packet.
func (a *agent) shareLoads() {
	now := a.w.clock.Time()
	if a.ended || a.reports.Wait(now) != 0 {
		return
	}
	loads := a.pool.Loads()
	a.reports.MarkSent(now, len(loads) > 0, 0)
	a.scheduleReport()
	hints := a.local.Hints(now)
	for _, other := range a.region.allAgents() {
		if other != a && !other.ended {
			_ = other.local.MergeHints(now, a.peerName(), hints) // they are well-formed
			other.pool.SetPeers(now, a.peerName(), loads)
		}
	}
}

// peerName returns a name for this process that changes with every restart.
func (a *agent) peerName() string {
	if a.epoch == 1 {
		return string(a.id)
	}
	return fmt.Sprintf("%s %d", a.id, a.epoch)
}

// agentStartup is the time an agent process takes to become ready.
const agentStartup = time.Second

// upgrade does a rolling restart of the region's agents, starting with agent i. Each new process starts
// with no state while the old one finishes its streams.
func (r *region) upgrade(i int, every time.Duration) {
	if i == len(r.agents) || r.down {
		return
	}
	old := r.agents[i]
	if slices.ContainsFunc(r.inactive, func(a *agent) bool { return a.id == old.id && a.epoch > old.epoch }) {
		return // another upgrade is replacing this agent, and goes on to the rest
	}
	next := newAgent(r, i)
	next.epoch, next.inactive = old.epoch+1, true
	r.inactive = append(r.inactive, next)
	next.start()
	old.loadChanged() // an agent that was alone starts to report
	r.w.clock.After(agentStartup, func() {
		if old.ended || next.ended {
			return // the region was lost in the meantime
		}
		r.w.recorder.Event(r.w.clock.Now(), "%s restarted", old.id)
		r.agents[i], r.inactive[slices.Index(r.inactive, next)] = next, old
		old.inactive, next.inactive = true, false
		next.publish()
		old.retire()
		r.w.clock.After(every, func() { r.upgrade(i+1, every) })
	})
}

// retire stops the agent once its requests have finished or its grace period has passed.
func (a *agent) retire() {
	end := a.w.clock.Now() + daemon.DefaultOptions().Grace
	a.w.clock.Every(a.w.clock.Now(), time.Second, func() bool {
		switch {
		case a.ended:
			return false
		case len(a.exchanges) > 0 && a.w.clock.Now() < end:
			return true
		}
		a.kill()
		a.region.inactive = slices.DeleteFunc(a.region.inactive, func(x *agent) bool { return x == a })
		for _, other := range a.region.agents {
			other.pool.ForgetPeer(a.peerName())
		}
		return false
	})
}
