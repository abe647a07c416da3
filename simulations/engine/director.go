package engine

import (
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/capacitycap"
	"github.com/rhumb-lb/rhumb/director/clientstats"
	"github.com/rhumb-lb/rhumb/director/controller"
	"github.com/rhumb-lb/rhumb/gossip/heartbeat"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine/network"
)

// directorNode simulates a director process around the production controller.
type directorNode struct {
	w        *World
	index    int
	name     string
	location core.Location

	down        bool
	isolated    bool          // cut off from gossip
	replyDelay  time.Duration // delay of DNS replies while the director is cut off
	delay       time.Duration // extra delay on outgoing messages
	skew        time.Duration // clock offset
	reports     map[core.AgentID]core.Report
	changed     bool
	snapshot    core.Snapshot
	findings    controller.Findings
	probed      []probeHistory // by region
	controller  *controller.Controller
	table       *director.Table
	latency     director.Latency    // latencies used to compute the current plan
	diverted    director.Diversion  // load that the current plan diverts; nil without autoscalers
	headroom    director.Headroom   // unused without autoscalers
	answers     map[rankedKey][]int // answer cache for the current plan
	overrides   []override.Override
	generation  int // number of times the director has started
	clientStats *clientstats.Collector
	surveyed    *clientstats.Result // latest client statistics
	geo         *geoMap
}

// now returns the time on the director's possibly skewed clock.
func (d *directorNode) now() time.Time { return d.w.clock.Time().Add(d.skew) }

// restart restarts the director with the contents of its state file: region reports, planner state, and the
// history from which it decides how much of each region's reported capacity to trust.
func (d *directorNode) restart() {
	d.down = true
	d.w.clock.After(restartDelay, func() {
		if d.controller == nil {
			d.down = false // baselines have no state
			return
		}
		accounts := d.controller.Accounts()
		d.start(d.reports, d.controller.Control())
		d.controller.Recall(accounts)
	})
}

// start starts the director from saved reports and planner state.
func (d *directorNode) start(reports map[core.AgentID]core.Report, control director.Control) {
	d.down = false
	if !d.w.native() {
		return
	}
	d.generation++
	d.replyDelay, d.headroom = 0, director.Headroom{}
	d.reports, d.findings, d.table = map[core.AgentID]core.Report{}, controller.Findings{}, nil
	d.probed = make([]probeHistory, len(d.w.regions))
	d.snapshot, d.clientStats = core.Snapshot{}, clientstats.New()
	d.surveyed, d.geo = &clientstats.Result{}, &geoMap{population: &d.w.population}
	maps.Copy(d.reports, reports)
	d.changed = len(reports) > 0
	d.controller = controller.New(controller.Settings{
		Name: d.name, Cells: d.w.population.cells, TTL: d.w.rhumb().ttl(d.w.drill), Hold: director.DefaultHold, Hosts: d.w.boundHosts(),
	}, control)
	if d.changed {
		d.step()
	}
	generation := d.generation
	alive := func() bool { return !d.down && d.generation == generation }
	d.w.repeat(controller.JudgeEvery, alive, d.step)
	d.w.repeat(controller.ProbeEvery, alive, d.probe)
	d.w.repeat(director.SpillEvery, alive, d.sendSpillRows)
	d.w.repeat(clientstats.Every, alive, d.collectClientStats)
	d.w.repeat(heartbeat.SyncEvery, alive, d.syncState)
	d.w.clock.After(time.Second, func() { // a member exchanges state when it joins
		if alive() {
			d.syncState()
		}
	})
}

// step applies corrections to the GeoIP map, evaluates region health and replans when due.
func (d *directorNode) step() {
	if d.changed {
		d.snapshot = core.NewSnapshot(slices.Collect(maps.Values(d.reports)))
		d.changed = false
	}
	if moves, changed := d.controller.Moves(d.surveyed, d.snapshot); changed {
		d.geo = &geoMap{&d.w.population, moves}
		d.controller.SetCells(d.geo.cells())
	}
	d.controller.Measured(controller.MeasuredFrom(d.surveyed, d.w.trips))
	change, ok := d.controller.Step(d.now(), d.snapshot, d.findings.Probes(), d.overrides)
	if !ok {
		return
	}
	d.sharePlannerState()
	peers := len(d.w.directors) - 1
	d.replyDelay = when(peers > 0 && director.CutOff(change.Inputs, peers), director.CutOffDelay)
	if len(d.snapshot.Reports) > 0 {
		d.table, d.latency, d.answers = change.Table, change.Inputs.Latency, map[rankedKey][]int{}
		if slices.ContainsFunc(d.w.regions, func(r *region) bool { return r.spec.Autoscale != nil }) { // only autoscalers use them
			d.diverted = director.Diverted(change.Table, change.Inputs)
			d.headroom.Observe(change.Table, change.Inputs)
		}
	}
	if notify := d.w.observer.Planned; notify != nil {
		notify(Planning{Director: d.index, Life: d.generation, Now: d.now(), Change: change})
	}
	for _, v := range change.Verdicts {
		if v.Before != 0 {
			d.w.recorder.Event(d.w.clock.Now(), "%s: %s is %s (was %s): %s", d.name, v.Region, v.State, v.Before, v.Reason)
		}
	}
	if change.Urgent {
		d.sendSpillRows()
	}
}

// probe probes every known region.
func (d *directorNode) probe() {
	all := d.snapshot.Regions()
	d.findings.Keep(all)
	for i := range all {
		d.probeRegion(d.w.byName[all[i].ID], &all[i])
	}
}

// probeHistory says when a director last opened a connection to a region, and last asked it for its statuses. A failed
// probe clears both.
type probeHistory struct{ dialed, signed time.Time }

// probeRegion probes one region. That takes one round trip on the held connection, and three on a new one.
func (d *directorNode) probeRegion(r *region, known *core.Region) {
	began, generation := d.w.clock.Time(), d.generation // without skew, so that a clock jump cannot reorder probes
	history, trips := &d.probed[r.index], 1
	isNew := controller.NeedsConnection(history.dialed, began)
	if isNew {
		history.dialed, trips = began, 3
	}
	isSigned := controller.NeedsStatus(d.snapshot, known, history.signed, d.now())
	if isSigned {
		history.signed = d.now()
	}
	took := time.Duration(trips)*d.w.net.Watcher(d.index, r.index) + d.w.net.Resent(r.index, trips, isNew)
	answered, refused := took < controller.ProbeTimeout, false
	switch {
	case d.w.net.Weather[r.index].Hidden || !d.w.net.Reaches(network.Director(d.index), network.Region(r.index)):
		took, answered = controller.ProbeTimeout, false
	case r.down:
		took, answered, refused = d.w.net.Watcher(d.index, r.index), false, true
	}
	var statuses []*core.Status
	if answered && isSigned && !d.w.gossipOnly {
		statuses = r.probeResponse()
	}
	d.w.clock.After(min(took, controller.ProbeTimeout), func() {
		if d.generation != generation || d.down {
			return
		}
		if !answered {
			*history = probeHistory{}
		}
		for _, s := range statuses {
			d.receive(core.Report{Status: s, Heard: d.now()})
		}
		if f := d.findings.Of(r.spec.Name); refused && f.RecordRefusal(began) || !refused && f.Record(began, answered) {
			d.step()
		}
	})
}

// collectClientStats reads client statistics from every reachable agent.
func (d *directorNode) collectClientStats() {
	now, live := d.now(), []string{}
	for _, r := range d.w.regions {
		for _, a := range r.agents {
			if a.ended || r.down {
				continue
			}
			live = append(live, string(a.id))
			if d.w.net.Weather[r.index].Hidden || !d.w.net.Reaches(network.Director(d.index), network.Region(r.index)) {
				continue
			}
			for more := true; more; {
				p := a.clients.Since(d.w.clock.Time(), d.clientStats.Cursor(string(a.id)))
				for i := range p.Blocks {
					p.Blocks[i].RTT = r.reportedRTT(p.Blocks[i].RTT)
				}
				d.clientStats.Take(now, string(a.id), r.spec.Name, p)
				more = p.More
			}
		}
		if r.rttFactor != 1 && !r.down {
			name := string(r.spec.Name) + "/made-up"
			live = append(live, name)
			d.clientStats.Take(now, name, r.spec.Name, r.fakeClients())
		}
	}
	if d.table != nil {
		d.surveyed = new(d.clientStats.Survey(now, live, d.geo, controller.LatencyModel(d.table, d.latency, d.controller.Control().Common)))
	}
}

// sendSpillRows sends each region its spillover budgets.
func (d *directorNode) sendSpillRows() {
	if d.table == nil {
		return
	}
	for _, r := range d.w.regions {
		if d.isolated || !d.w.net.Hears(d.index, r.index) {
			continue
		}
		rows := director.SpillRows(d.table, d.latency, r.spec.Name)
		if len(rows) == 0 {
			continue
		}
		d.table.SetRehome(rows, d.now())
		d.diverted.Fill(rows)
		d.headroom.Fill(rows)
		for _, a := range r.agents {
			if d.w.net.Lost(r.index) {
				continue
			}
			d.w.clock.After(d.delay+d.w.net.Watcher(d.index, r.index)/2, func() { a.applySpillRows(rows) })
		}
	}
}

// applySpillRows applies a director's spillover budgets and its requests to close connections.
func (a *agent) applySpillRows(rows []core.SpillRow) {
	if a.ended {
		return
	}
	a.budgetedAt = a.w.clock.Now()
	a.directedAt = a.budgetedAt
	for _, row := range rows {
		a.spill.Heard(a.w.clock.Time(), row)
		a.region.scheduleCloses(&row)
	}
}

// probeResponse returns the statuses that the region includes in its reply to a director's
// probe.
func (r *region) probeResponse() []*core.Status {
	var out []*core.Status
	for _, a := range r.agents {
		if !a.ended && !a.inactive && a.heartbeat.status != nil {
			a.version++
			s := *a.heartbeat.status // an agent signs its last status again
			s.Version = a.version
			out = append(out, &s)
		}
	}
	return out
}

// Rhumb is the policy that runs Rhumb's directors.
type Rhumb struct {
	// Alone selects DNS-only mode: no spillover, and a 5 s TTL like the fastest DNS baselines.
	Alone bool
	// Connect sends every client through rhumb connect, whatever the drill says.
	Connect bool
	// OnlyWhenFull stands for agent.spillover: full in every region.
	OnlyWhenFull bool

	w *World
}

// Name implements Policy.
func (r *Rhumb) Name() string {
	switch {
	case r.Alone:
		return "rhumb-dns"
	case r.Connect:
		return "rhumb-connect"
	default:
		return "rhumb"
	}
}

// minTTL is the lowest TTL that all resolvers honor.
const minTTL = 5 * time.Second

func (r *Rhumb) ttl(d *simulations.Drill) time.Duration {
	if r.Alone {
		return minTTL
	}
	return d.World.TTL
}

// native returns r. The engine looks for this method to recognize Rhumb and the policies that embed it.
func (r *Rhumb) native() *Rhumb { return r }

// Begin implements Policy.
func (r *Rhumb) Begin(w *World) {
	r.w = w
	for _, d := range w.directors {
		d.start(nil, director.Control{})
		d.controller.Recall(w.capacityHistory())
	}
}

// Answer implements Policy for both the name server and the redirector.
func (r *Rhumb) Answer(ns int, q Question) (Answer, bool) {
	d := r.w.directors[ns]
	if d.table == nil {
		return Answer{}, false
	}
	drawn, ok := director.Draw(d.table.At(q.Host), q.Model, d.geo.correct(q.Client))
	if !ok {
		return Answer{}, false
	}
	d.controller.Decided(q.Model, drawn.Client.Cell, 1)
	if q.Host != "" {
		d.controller.Decided((&director.Host{Label: q.Host}).Key(), drawn.Client.Cell, 1)
	}
	return Answer{Regions: d.ranked(serviceName{q.Model, q.Host}, &drawn), Halved: drawn.Beside != "", TTL: drawn.TTL, Scope: drawn.Scope()}, true
}

// rankedKey identifies the clients that get the same answer.
type rankedKey struct {
	name   serviceName
	cell   core.CellID
	first  core.RegionID
	beside core.RegionID
}

// ranked returns a decision's regions, best first. Like the real name server, it caches the
// result until the plan changes.
func (d *directorNode) ranked(name serviceName, drawn *director.Drawn) []int {
	key := rankedKey{name, drawn.Client.Cell, drawn.Region, drawn.Beside}
	if out, ok := d.answers[key]; ok {
		return out
	}
	decision, _ := director.Decide(d.table.At(name.host), name.model, drawn.Client)
	out := make([]int, len(decision.Candidates))
	for i := range decision.Candidates {
		out[i] = d.w.byName[decision.Candidates[i].Region].index
	}
	d.answers[key] = out
	return out
}

// capacityHistory returns the initial capacity history, which directors use to decide how much
// reported capacity to trust. Each region is treated as having run, during the past week, the
// highest pod count set by its definition or a scale fault.
func (w *World) capacityHistory() []capacitycap.Account {
	var out []capacitycap.Account
	for _, r := range w.regions {
		for _, m := range r.spec.Models {
			pods := m.Pods
			for i := range w.drill.Timeline {
				f := &w.drill.Timeline[i]
				if f.Do == simulations.Scale && (f.Region == "" || f.Region == r.spec.Name) && (f.Model == "" || f.Model == m.Name) {
					to, _ := strconv.Atoi(f.To) // already validated
					pods = max(pods, to)
				}
			}
			out = append(out, capacitycap.Past(r.spec.Name, m.Name, core.Slots(pods*m.Slots), w.clock.Time()))
		}
	}
	return out
}
