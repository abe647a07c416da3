package engine

import (
	"maps"
	"strconv"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/census"
	"github.com/rhumb-lb/rhumb/director/credit"
	"github.com/rhumb-lb/rhumb/director/mind"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/override"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine/network"
)

// site is a director: its mind, what it hears and finds, and where it is.
type site struct {
	w        *World
	index    int
	name, at string
	place    regions.Location

	down     bool
	deaf     bool          // its gossip is lost
	late     time.Duration // by which what it says arrives late
	skew     time.Duration // its clock is ahead by
	reports  map[regions.AgentID]regions.Report
	changed  bool
	snapshot regions.Snapshot
	findings mind.Findings
	mind     *mind.Mind
	table    *director.Table
	latency  director.Latency    // that it was planned by
	answers  map[rankedKey][]int // by the table
	said     []override.Override // by operators
	life     int                 // how often it was started
	census   *census.Census
}

// now is the time by its own clock.
func (d *site) now() time.Time { return d.w.clock.Time().Add(d.skew) }

const (
	// spillEvery is how often each region is sent its rows, beside urgent changes.
	spillEvery = time.Second
)

// restart ends the process and starts it again with what its state file has: what it had
// heard of the regions, and what the next plan is made from.
func (d *site) restart() {
	d.down = true
	d.w.clock.After(restart, func() {
		if d.mind == nil {
			d.down = false // of a baseline, which keeps no state
			return
		}
		accounts := d.mind.Accounts()
		d.start(d.reports, d.mind.Control())
		d.mind.Recall(accounts)
	})
}

// start starts the director with what it remembers.
func (d *site) start(reports map[regions.AgentID]regions.Report, control director.Control) {
	d.down = false
	if !d.w.native() {
		return
	}
	d.life++
	d.reports, d.findings, d.table = map[regions.AgentID]regions.Report{}, mind.Findings{}, nil
	d.snapshot, d.census = regions.Snapshot{}, census.New()
	maps.Copy(d.reports, reports)
	d.changed = len(reports) > 0
	d.mind = mind.New(mind.Settings{Name: d.name, Cells: d.w.people.cells, TTL: d.w.rhumb().ttl(d.w.drill), Hold: director.DefaultHold}, control)
	if d.changed {
		d.step()
	}
	life, now := d.life, d.w.clock.Now()
	while := func(do func()) func() bool {
		return func() bool {
			if d.down || d.life != life {
				return false
			}
			do()
			return true
		}
	}
	phase := func(of time.Duration) time.Duration { return now + time.Duration(d.w.rng.Int64N(int64(of))) }
	d.w.clock.Every(phase(mind.JudgeEvery), mind.JudgeEvery, while(d.step))
	d.w.clock.Every(phase(mind.ProbeEvery), mind.ProbeEvery, while(d.probe))
	d.w.clock.Every(phase(spillEvery), spillEvery, while(d.spill))
	d.w.clock.Every(phase(census.Every), census.Every, while(d.read))
	d.w.clock.Every(phase(pushPull), pushPull, while(d.exchange))
	d.w.clock.After(time.Second, func() { while(d.exchange)() }) // it joins
}

// step judges, and plans if it is time.
func (d *site) step() {
	if d.changed {
		all := make([]regions.Report, 0, len(d.reports))
		for _, r := range d.reports {
			all = append(all, r)
		}
		d.snapshot, d.changed = regions.NewSnapshot(all), false
	}
	change, ok := d.mind.Step(d.now(), d.snapshot, d.findings.Probes(), d.said)
	if !ok {
		return
	}
	d.tell()
	if len(d.snapshot.Reports) > 0 {
		d.table, d.latency, d.answers = change.Table, change.Inputs.Latency, map[rankedKey][]int{}
	}
	if told := d.w.watch.Planned; told != nil {
		told(Planning{Director: d.index, Life: d.life, Now: d.now(), Change: change})
	}
	for _, v := range change.Verdicts {
		if v.Before != 0 {
			d.w.recorder.Event(d.w.clock.Now(), "%s: %s is %s (was %s): %s", d.name, v.Region, v.State, v.Before, v.Reason)
		}
	}
	if change.Urgent {
		d.spill()
	}
}

// probe asks every region that it has heard of.
func (d *site) probe() {
	all := d.snapshot.Regions()
	d.findings.Keep(all)
	for i := range all {
		d.ask(d.w.byName[all[i].ID])
	}
}

// ask asks one region's endpoint on a fresh connection: three round trips.
func (d *site) ask(r *region) {
	began, life := d.w.clock.Time(), d.life // a clock that is set does not order probes
	took := 3*d.w.net.Watcher(d.index, r.index) + d.w.net.Resent(r.index, 3, true)
	answered := took < mind.ProbeTimeout
	switch {
	case d.w.net.Weather[r.index].Hidden || !d.w.net.Reaches(network.Director(d.index), network.Region(r.index)):
		took, answered = mind.ProbeTimeout, false
	case r.down:
		took, answered = d.w.net.Watcher(d.index, r.index), false
	}
	var account []*regions.Status
	if answered && !d.w.mute {
		account = r.account()
	}
	d.w.clock.After(min(took, mind.ProbeTimeout), func() {
		if d.life != life || d.down {
			return
		}
		for _, s := range account {
			d.hear(regions.Report{Status: s, Heard: d.now()})
		}
		if d.findings.Of(r.spec.Name).Record(began, answered) {
			d.step()
		}
	})
}

// read reads of each agent who its clients are, as a director's census does.
func (d *site) read() {
	now, there := d.now(), []string{}
	for _, r := range d.w.regions {
		for _, a := range r.agents {
			if a.ended || r.down {
				continue
			}
			there = append(there, string(a.id))
			if d.w.net.Weather[r.index].Hidden || !d.w.net.Reaches(network.Director(d.index), network.Region(r.index)) {
				continue
			}
			for more := true; more; {
				p := a.clients.Since(d.w.clock.Time(), d.census.Cursor(string(a.id)))
				for i := range p.Blocks {
					p.Blocks[i].RTT = r.bent(p.Blocks[i].RTT)
				}
				d.census.Take(now, string(a.id), r.spec.Name, p)
				more = p.More
			}
		}
		if r.bends != 1 && !r.down {
			name := string(r.spec.Name) + "/made-up"
			there = append(there, name)
			d.census.Take(now, name, r.spec.Name, r.madeUp())
		}
	}
	r := d.census.Sum(now, there, &d.w.people)
	d.mind.Measured(mind.Measured{Trips: d.w.trips, Reaches: r.Reaches, Arrivals: r.Arrivals, Came: r.Came})
}

// spill sends each region its rows.
func (d *site) spill() {
	if d.table == nil {
		return
	}
	for _, r := range d.w.regions {
		if d.deaf || !d.w.net.Hears(d.index, r.index) {
			continue
		}
		rows := director.SpillRows(d.table, d.latency, r.spec.Name)
		if len(rows) == 0 {
			continue
		}
		for _, a := range r.agents {
			if d.w.net.Lost(r.index) {
				continue
			}
			d.w.clock.After(d.late+d.w.net.Watcher(d.index, r.index)/2, func() { a.rows(rows) })
		}
	}
}

// rows takes a director's rows.
func (a *agent) rows(rows []regions.SpillRow) {
	if a.ended {
		return
	}
	a.counted = a.w.clock.Now()
	for _, row := range rows {
		a.spill.Heard(a.w.clock.Time(), row)
		a.region.ask(row.Model, row.Leave)
	}
}

// account is what a region says of itself to a director that asks.
func (r *region) account() []*regions.Status {
	var out []*regions.Status
	for _, a := range r.agents {
		if !a.ended && !a.aside {
			a.version++
			out = append(out, a.status(r.w.clock.Time()))
		}
	}
	return out
}

// Rhumb directs by Rhumb's own directors.
type Rhumb struct {
	// Alone has them direct by DNS alone: gateways send nothing on, and answers live for 5 s, as
	// short as those of others who have no more than DNS.
	Alone bool

	w *World
}

// Name implements Policy.
func (r *Rhumb) Name() string {
	if r.Alone {
		return "rhumb-dns"
	}
	return "rhumb"
}

// shortest is the least TTL that a zone can have.
const shortest = 5 * time.Second

// ttl is that of its answers in a drill.
func (r *Rhumb) ttl(d *simulations.Drill) time.Duration {
	if r.Alone {
		return shortest
	}
	return d.World.TTL
}

// native marks it, and what is built around it.
func (r *Rhumb) native() *Rhumb { return r }

// Begin implements Policy.
func (r *Rhumb) Begin(w *World) {
	r.w = w
	for _, d := range w.directors {
		d.start(nil, director.Control{})
		d.mind.Recall(w.past())
	}
}

// Answer implements Policy, as a director's name server answers, and its redirector.
func (r *Rhumb) Answer(ns int, q Question) (Answer, bool) {
	d := r.w.directors[ns]
	if d.table == nil {
		return Answer{}, false
	}
	drawn, ok := director.Draw(d.table, q.Model, q.Client)
	if !ok {
		return Answer{}, false
	}
	d.mind.Decided(q.Model, drawn.Client.Cell, 1)
	return Answer{Regions: d.ranked(q.Model, &drawn), Halved: drawn.Beside != "", TTL: drawn.TTL, Scope: drawn.Scope()}, true
}

// rankedKey is what clients have in common who get the same answer.
type rankedKey struct {
	model  regions.ModelName
	cell   regions.CellID
	first  regions.ID
	beside regions.ID
}

// ranked are all regions of a decision. As a name server does, the director makes them once
// for all clients of a cell that have drawn the same, while the table holds.
func (d *site) ranked(m regions.ModelName, drawn *director.Drawn) []int {
	key := rankedKey{m, drawn.Client.Cell, drawn.Region, drawn.Beside}
	if out, ok := d.answers[key]; ok {
		return out
	}
	decision, _ := director.Decide(d.table, m, drawn.Client)
	out := make([]int, len(decision.Candidates))
	for i := range decision.Candidates {
		out[i] = d.w.byName[decision.Candidates[i].Region].index
	}
	d.answers[key] = out
	return out
}

// past is what directors remember of the week before a drill: every region has had at work
// the most pods that the drill gives it.
func (w *World) past() []credit.Account {
	var out []credit.Account
	for _, r := range w.regions {
		for _, m := range r.spec.Models {
			pods := m.Pods
			for i := range w.drill.Timeline {
				f := &w.drill.Timeline[i]
				if f.Do == simulations.Scale && (f.Region == "" || f.Region == r.spec.Name) && (f.Model == "" || f.Model == m.Name) {
					to, _ := strconv.Atoi(f.To) // it was checked
					pods = max(pods, to)
				}
			}
			out = append(out, credit.Past(r.spec.Name, m.Name, regions.Slots(pods*m.Slots), w.clock.Time()))
		}
	}
	return out
}
