package engine

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/heartbeat"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations/engine/network"
	"github.com/rhumb-lb/rhumb/simulations/globe"
)

const (
	// digestEvery is the number of statuses that an agent sends between two periodic digests. A digest is a
	// small gossip message that announces the agent's latest status. Urgent changes trigger an extra
	// digest.
	digestEvery = uint64(heartbeat.DigestEvery / heartbeat.Every)
	// digestDelay is the time from sending a digest until members that missed the status have
	// fetched it: 250 ms for the digest to spread, 500 ms of waiting in case the status still
	// arrives, and then the fetch. TestGossipIsAsReal checks this value against real gossip.
	digestDelay = time.Second
)

// statusSender sends an agent's latest status on the production schedule.
type statusSender struct {
	heartbeat.Beats
	status *core.Status
	wakeAt time.Time // the latest time for which a send was scheduled
}

// renewStatus replaces the agent's status and sends it if a heartbeat is due.
func (a *agent) renewStatus(s *core.Status) {
	a.heartbeat.status = s
	a.heartbeat.Renewed(a.w.clock.Time())
	a.sendHeartbeat()
}

// sendHeartbeat sends the status if it is due and schedules the next send.
func (a *agent) sendHeartbeat() {
	h, now := &a.heartbeat, a.w.clock.Time()
	if a.ended || a.inactive || !a.w.native() {
		return
	}
	if !h.Next().After(now) {
		h.Sent(now)
		a.version++
		s := *h.status
		s.Version = a.version
		a.w.sendStatus(a, &s)
		a.digest(&s)
	}
	if next := h.Next(); !next.Equal(h.wakeAt) {
		h.wakeAt = next
		a.w.clock.After(next.Sub(now), a.sendHeartbeat)
	}
}

// sendStatus sends an agent's status directly to every director.
func (w *World) sendStatus(a *agent, s *core.Status) {
	r := a.region
	for _, d := range w.directors {
		if d.down || d.isolated || !w.net.Hears(d.index, r.index) || w.net.Lost(r.index) {
			continue
		}
		w.clock.After(w.net.Watcher(d.index, r.index)/2, func() { d.receive(core.Report{Status: s, Heard: d.now(), Said: d.now()}) })
	}
}

// receive stores a report if it is newer than the one held.
func (d *directorNode) receive(r core.Report) {
	if d.down {
		return
	}
	old, known := d.reports[r.Status.Agent]
	if known && !r.Status.Newer(old.Status) {
		return
	}
	if old.Heard.After(r.Heard) {
		r.Heard = old.Heard // a newer status must not make the agent look silent for longer
	}
	if r.Said.IsZero() {
		r.Said = old.Said
	}
	d.reports[r.Status.Agent] = r
	d.changed = true
}

// urgent holds the status fields whose changes trigger an immediate digest.
type urgent struct{ draining, serving bool }

// digest models gossip repair. A digest announces the agent's latest status, so that members that
// lack the status fetch it. Those members are the directors that the agent cannot reach, and the
// agents of other regions, which never receive the status directly.
func (a *agent) digest(s *core.Status) {
	u := urgent{s.Draining, slices.ContainsFunc(s.Models, func(m core.ModelStatus) bool { return m.Slots > 0 })}
	changed := u != a.urgent
	if a.urgent = u; !changed && (a.version+uint64(7*a.region.index))%digestEvery != 0 {
		return
	}
	if impairment := &a.w.net.Weather[a.region.index]; impairment.Hidden || impairment.Silent {
		return
	}
	a.w.clock.After(digestDelay, func() {
		for _, d := range a.w.directors {
			for _, o := range d.peers() {
				if r, ok := o.reports[a.id]; ok && !d.isolated {
					d.receive(core.Report{Status: r.Status, Heard: r.Heard.Add(d.skew - o.skew)})
				}
			}
		}
		a.refreshView()
		for _, r := range a.w.regions {
			for _, other := range r.agents {
				if changed && other != a {
					other.refreshView()
				}
			}
		}
	})
}

// refreshView copies the fleet view of the first reachable director.
func (a *agent) refreshView() {
	for _, d := range a.w.directors {
		if !d.down && !d.isolated && a.w.net.Hears(d.index, a.region.index) {
			a.copyView(d)
			return
		}
	}
}

// copyView copies a director's fleet view. It removes clock skew, because gossip carries ages
// rather than timestamps.
func (a *agent) copyView(d *directorNode) {
	a.view = d.snapshot
	if d.skew != 0 {
		all := slices.Clone(d.snapshot.Reports)
		for i := range all {
			all[i].Heard = all[i].Heard.Add(-d.skew)
		}
		a.view = core.NewSnapshot(all)
	}
}

// syncState models gossip's push/pull, a full exchange of state, with a random peer director and with a
// random subset of the agents.
func (d *directorNode) syncState() {
	if d.isolated {
		return
	}
	for _, r := range d.w.regions {
		for _, a := range r.agents {
			if a.ended || !d.w.net.Hears(d.index, r.index) || d.w.rng.IntN(len(d.w.directors)) != 0 {
				continue
			}
			a.copyView(d)
		}
	}
	others := d.peers()
	if len(others) == 0 {
		return
	}
	o := others[d.w.rng.IntN(len(others))]
	d.overrides = override.Merge(d.overrides, o.overrides)
	o.overrides = d.overrides
	d.mergeReports(o)
	o.mergeReports(d)
}

// mergeReports merges a peer's reports. Each report is treated as at least core.SecondHand old, because
// a relayed status does not prove that its agent is alive.
func (d *directorNode) mergeReports(o *directorNode) {
	latest := d.now().Add(-core.SecondHand)
	for _, id := range sorted(o.reports) {
		r := o.reports[id]
		heard := r.Heard.Add(d.skew - o.skew)
		if heard.After(latest) {
			heard = latest
		}
		d.receive(core.Report{Status: r.Status, Heard: heard})
	}
}

// peers returns the other directors that d can reach.
func (d *directorNode) peers() []*directorNode {
	return slices.DeleteFunc(slices.Clone(d.w.directors), func(o *directorNode) bool {
		return o == d || o.down || o.isolated || !d.w.net.Reaches(network.Director(d.index), network.Director(o.index))
	})
}

// sharePlannerState sends the planner state to peer directors.
func (d *directorNode) sharePlannerState() {
	shared := d.controller.Control().Shared
	if d.isolated || shared.Plan == 0 {
		return
	}
	for _, o := range d.peers() {
		life := o.generation
		d.w.clock.After(d.delay+globe.RTT(d.location, o.location)/2, func() {
			if !o.down && o.generation == life {
				o.controller.Heard(o.now(), shared)
			}
		})
	}
}
