package engine

import (
	"maps"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/census"
	"github.com/rhumb-lb/rhumb/director/mind"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/override"
	"github.com/rhumb-lb/rhumb/simulations/engine/network"
	"github.com/rhumb-lb/rhumb/simulations/globe"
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
	// pushPull is how often a director exchanges all that it holds with a random other,
	// and every agent with a random director.
	pushPull = 20 * time.Second
	// digests is with how many statuses an agent's digest goes round, every 10 s, beside those
	// that tell at once of what can't wait.
	digests = 20
	// digestTakes is how long after a digest those have the status who missed it: a quarter of
	// a second on its way, half a second in which the status may come by itself, and the
	// asking. TestGossipIsAsReal holds it against real members.
	digestTakes = time.Second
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

// heard sends a status to every director, directly.
func (w *World) heard(a *agent, s *regions.Status) {
	if !w.native() {
		return
	}
	r := a.region
	for _, d := range w.directors {
		if d.down || d.deaf || !w.net.Hears(d.index, r.index) || w.net.Lost(r.index) {
			continue
		}
		w.clock.After(w.net.Watcher(d.index, r.index)/2, func() { d.hear(regions.Report{Status: s, Heard: d.now()}) })
	}
}

// hear takes a report, if it is news.
func (d *site) hear(r regions.Report) {
	if d.down {
		return
	}
	old, known := d.reports[r.Status.Agent]
	if known && !r.Status.Newer(old.Status) {
		return
	}
	if old.Heard.After(r.Heard) {
		r.Heard = old.Heard // what was written later is not older
	}
	d.reports[r.Status.Agent] = r
	d.changed = true
}

// urgent is what of a status a digest tells at once.
type urgent struct{ draining, serving bool }

// digest has others ask for a status that they miss: directors that an agent can't reach,
// and agents of other regions, to whom it is not sent.
func (a *agent) digest(s *regions.Status) {
	u := urgent{s.Draining, slices.ContainsFunc(s.Models, func(m regions.ModelStatus) bool { return m.Slots > 0 })}
	changed := u != a.urgent
	if a.urgent = u; !changed && (a.version+uint64(7*a.region.index))%digests != 0 {
		return
	}
	if sky := &a.w.net.Weather[a.region.index]; sky.Hidden || sky.Silent {
		return
	}
	a.w.clock.After(digestTakes, func() {
		for _, d := range a.w.directors {
			for _, o := range d.others() {
				if r, ok := o.reports[a.id]; ok && !d.deaf {
					d.hear(regions.Report{Status: r.Status, Heard: r.Heard.Add(d.skew - o.skew)})
				}
			}
		}
		a.learn()
		for _, r := range a.w.regions {
			for _, other := range r.agents {
				if changed && other != a {
					other.learn()
				}
			}
		}
	})
}

// learn has an agent know what the first director knows that it can reach.
func (a *agent) learn() {
	for _, d := range a.w.directors {
		if !d.down && !d.deaf && a.w.net.Hears(d.index, a.region.index) {
			a.told(d)
			return
		}
	}
}

// told has an agent know what a director knows. Ages are told, not times.
func (a *agent) told(d *site) {
	a.others = d.snapshot
	if d.skew != 0 {
		all := slices.Clone(d.snapshot.Reports)
		for i := range all {
			all[i].Heard = all[i].Heard.Add(-d.skew)
		}
		a.others = regions.NewSnapshot(all)
	}
}

// exchange is a push/pull with another director, and brings the agents up to date that
// come to this one.
func (d *site) exchange() {
	if d.deaf {
		return
	}
	for _, r := range d.w.regions {
		for _, a := range r.agents {
			if a.ended || !d.w.net.Hears(d.index, r.index) || d.w.rng.IntN(len(d.w.directors)) != 0 {
				continue
			}
			a.told(d)
		}
	}
	others := d.others()
	if len(others) == 0 {
		return
	}
	o := others[d.w.rng.IntN(len(others))]
	d.said = override.Merge(d.said, o.said)
	o.said = d.said
	d.learn(o)
	o.learn(d)
}

// learn takes over what another director holds, none of it as fresh.
func (d *site) learn(o *site) {
	latest := d.now().Add(-regions.SecondHand)
	for _, id := range sorted(o.reports) {
		r := o.reports[id]
		heard := r.Heard.Add(d.skew - o.skew)
		if heard.After(latest) {
			heard = latest
		}
		d.hear(regions.Report{Status: r.Status, Heard: heard})
	}
}

// others are the directors with which one can speak.
func (d *site) others() []*site {
	return slices.DeleteFunc(slices.Clone(d.w.directors), func(o *site) bool {
		return o == d || o.down || o.deaf || !d.w.net.Reaches(network.Director(d.index), network.Director(o.index))
	})
}

// tell says to the other directors what the next plan is made from.
func (d *site) tell() {
	shared := d.mind.Control().Shared
	if d.deaf || shared.Plan == 0 {
		return
	}
	for _, o := range d.others() {
		life := o.life
		d.w.clock.After(d.late+globe.RTT(d.place, o.place)/2, func() {
			if !o.down && o.life == life {
				o.mind.Heard(o.now(), shared)
			}
		})
	}
}
