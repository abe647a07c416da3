package engine

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/clients"
	"github.com/rhumb-lb/rhumb/regions/override"
)

// orderTakes is how long an operator's word takes to a director, and ordered how long it
// holds if nobody ends it.
const (
	orderTakes = 100 * time.Millisecond
	ordered    = 24 * time.Hour
)

// say has an operator say something, after all that was to be said before.
func (w *World) say(o override.Override) {
	if w.unsaid = append(w.unsaid, o); w.native() && len(w.unsaid) == 1 {
		w.speak()
	}
}

// speak says what is unsaid, one thing after another: the next is for those who have heard this.
func (w *World) speak() {
	if !w.spread(w.unsaid[0]) { // the command says so, and the operator tries again
		w.clock.After(time.Second, w.speak)
		return
	}
	w.clock.After(orderTakes+time.Millisecond, func() {
		if w.unsaid = w.unsaid[1:]; len(w.unsaid) > 0 {
			w.speak()
		}
	})
}

// spread says it to all directors that can hear it, if any, knowing what these know. Others hear it by push/pull.
func (w *World) spread(o override.Override) bool {
	now := w.clock.Time()
	if o.Owner, o.Reason = "operator", "a drill"; !o.Lifts {
		o.Expires = now.Add(ordered)
	}
	reached := slices.DeleteFunc(slices.Clone(w.directors), func(d *site) bool { return d.down || d.deaf })
	var known []override.Override
	for _, d := range reached {
		known = override.Merge(known, d.said)
	}
	standing := override.Stand(known, now)
	o, _ = standing.Answer(o, now)
	for _, d := range reached {
		w.clock.After(orderTakes, func() { d.said = override.Merge(d.said, []override.Override{o}) })
	}
	return len(reached) > 0
}

// bend has a region say from now on that it is by times as far from everybody as it is.
func (r *region) bend(by float64) {
	r.bends = by
	r.w.measure()
}

// bent is what the region says of a round trip; 0 if it knows none.
func (r *region) bent(rtt regions.Micros) regions.Micros {
	if r.bends == 1 || rtt == 0 {
		return rtt
	}
	return max(1, regions.Micros(float64(rtt)*r.bends))
}

// claimed is of how many clients of each place a region speaks that lies about distances.
const claimed = 100

// madeUp are clients of all places of whom a region says how far they are, though they never came.
func (r *region) madeUp() clients.Page {
	p, all := clients.Page{Cursor: clients.Cursor{Epoch: 1, Version: 1}}, &r.w.people
	for cell := range all.cells {
		rtt := r.bent(r.w.net.Shortest(cell, r.index))
		for _, c := range all.clients[all.first[cell]:min(all.first[cell]+claimed, all.first[cell+1])] {
			p.Blocks = append(p.Blocks, clients.Block{Prefix: all.who(cell, c.unit).Unit, RTT: rtt})
		}
	}
	return p
}
