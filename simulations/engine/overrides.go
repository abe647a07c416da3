package engine

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/clients"
)

// overrideDelay is the time an override takes to reach a director. overrideTTL is how long the
// override lasts unless it is lifted.
const (
	overrideDelay = 100 * time.Millisecond
	overrideTTL   = 24 * time.Hour
)

// submitOverride queues an operator override behind any that are pending.
func (w *World) submitOverride(o override.Override) {
	if w.pendingOverrides = append(w.pendingOverrides, o); w.native() && len(w.pendingOverrides) == 1 {
		w.flushOverrides()
	}
}

// flushOverrides delivers pending overrides in order, waiting for each to arrive before sending
// the next.
func (w *World) flushOverrides() {
	if !w.deliverOverride(w.pendingOverrides[0]) { // the CLI would fail and the operator retry
		w.clock.After(time.Second, w.flushOverrides)
		return
	}
	w.clock.After(overrideDelay+time.Millisecond, func() {
		if w.pendingOverrides = w.pendingOverrides[1:]; len(w.pendingOverrides) > 0 {
			w.flushOverrides()
		}
	})
}

// deliverOverride sends o to every reachable director, superseding the overrides they hold. It reports
// whether any director was reachable. The other directors receive o later, when they exchange state with a
// peer.
func (w *World) deliverOverride(o override.Override) bool {
	now := w.clock.Time()
	if o.Owner, o.Reason = "operator", "a drill"; !o.Lifts {
		o.Expires = now.Add(overrideTTL)
	}
	reached := slices.DeleteFunc(slices.Clone(w.directors), func(d *directorNode) bool { return d.down || d.isolated })
	var known []override.Override
	for _, d := range reached {
		known = override.Merge(known, d.overrides)
	}
	standing := override.Stand(known, now)
	o, _ = standing.Answer(o, now)
	for _, d := range reached {
		w.clock.After(overrideDelay, func() { d.overrides = override.Merge(d.overrides, []override.Override{o}) })
	}
	return len(reached) > 0
}

// setRTTFactor makes the region report all RTTs multiplied by the given factor.
func (r *region) setRTTFactor(by float64) {
	r.rttFactor = by
	r.w.measureRTTs()
}

// reportedRTT converts a true RTT to the possibly falsified value that the region reports. Zero
// (unknown) stays zero.
func (r *region) reportedRTT(rtt core.Micros) core.Micros {
	if r.rttFactor == 1 || rtt == 0 {
		return rtt
	}
	return max(1, core.Micros(float64(rtt)*r.rttFactor))
}

// fakeClientsPerCell is the number of clients per cell for which a lying region invents RTTs.
const fakeClientsPerCell = 100

// fakeClients returns invented RTT samples for clients in every cell.
func (r *region) fakeClients() clients.Page {
	p, all := clients.Page{Cursor: clients.Cursor{Epoch: 1, Version: 1}}, &r.w.population
	for cell := range all.cells {
		rtt := r.reportedRTT(r.w.net.Shortest(cell, r.index))
		for _, c := range all.clients[all.first[cell]:min(all.first[cell]+fakeClientsPerCell, all.first[cell+1])] {
			p.Blocks = append(p.Blocks, clients.Block{Prefix: all.identity(cell, c.prefix).Unit, RTT: rtt})
		}
	}
	return p
}
