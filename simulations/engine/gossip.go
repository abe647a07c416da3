package engine

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/override"
	"github.com/rhumb-lb/rhumb/simulations/engine/network"
	"github.com/rhumb-lb/rhumb/simulations/globe"
)

const (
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
