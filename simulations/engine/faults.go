package engine

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/override"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine/network"
	"github.com/rhumb-lb/rhumb/simulations/internal/workload"
)

// strike lets a fault happen, and end when its time is over.
func (w *World) strike(f *simulations.Fault) {
	w.recorder.Event(w.clock.Now(), "%s", f)
	end := strikes[f.Do](w, f)
	if f.For > 0 && end != nil {
		w.clock.After(f.For, func() {
			w.recorder.Event(w.clock.Now(), "end of %s", f)
			end()
		})
	}
}

// strikes are what each fault does in virtual time: it happens at once, and what is given,
// if anything, ends it.
var strikes = map[simulations.Do]func(*World, *simulations.Fault) func(){
	simulations.LoseRegion: (*World).strikeRegions, simulations.HideRegion: (*World).strikeRegions,
	simulations.Drain: (*World).strikeRegions, simulations.Weather: (*World).strikeRegions, simulations.Lie: (*World).strikeRegions,
	simulations.PoisonRTT: (*World).strikeRegions, simulations.Weight: (*World).strikeRegions,
	simulations.Crash: (*World).strikePods, simulations.CrashLoop: (*World).strikePods, simulations.Hang: (*World).strikePods,
	simulations.Slow: (*World).strikePods, simulations.Fail: (*World).strikePods, simulations.Preempt: (*World).strikePods,
	simulations.Rollout: (*World).strikePods, simulations.Scale: (*World).strikePods,
	simulations.LoseDirector: (*World).talk, simulations.Late: (*World).talk, simulations.Silence: (*World).talk,
	simulations.Partition: (*World).talk, simulations.Skew: (*World).talk,
	simulations.LoseResolver: func(w *World, f *simulations.Fault) func() {
		return w.toggle(f, func(on bool) { w.resolvers(f, on) })
	},
	simulations.Freeze:  (*World).freeze,
	simulations.Surge:   (*World).surge,
	simulations.Upgrade: (*World).upgrade,
	// It is validated whole before anything is taken over, by code that has no part here.
	simulations.BadConfig: nothing("rejected an invalid config and kept the current one"),
}

// possible says which of a drill's faults can't be done here.
func possible(d *simulations.Drill) error {
	for i := range d.Timeline {
		if strikes[d.Timeline[i].Do] == nil {
			return fmt.Errorf("timeline[%d].do: fault %s is not supported in virtual time", i, d.Timeline[i].Do)
		}
	}
	return nil
}

// nothing is a fault that changes nothing, and notes why.
func nothing(why string) func(*World, *simulations.Fault) func() {
	return func(w *World, f *simulations.Fault) func() {
		w.recorder.Event(w.clock.Now(), "%s%s: %s", f.Region, f.Director, why)
		return nil
	}
}

// upgrade begins a director anew, or a region's agents one after another. All are of one
// version of the protocol: there is no other yet.
func (w *World) upgrade(f *simulations.Fault) func() {
	for _, d := range w.directors {
		if d.name == f.Director {
			d.restart()
		}
	}
	if f.Region != "" {
		w.byName[f.Region].upgrade(0, f.Every)
	}
	return nil
}

// toggle does something now and undoes it at the end.
func (w *World) toggle(_ *simulations.Fault, do func(on bool)) func() {
	do(true)
	return func() { do(false) }
}

// struck are the regions of a fault, all if it names none.
func (w *World) struck(f *simulations.Fault) []*region {
	if f.Region == "" {
		return w.regions
	}
	return []*region{w.byName[f.Region]}
}

// strikeRegions are the faults of whole regions.
func (w *World) strikeRegions(f *simulations.Fault) func() {
	var undo []func()
	for _, r := range w.struck(f) {
		weather := &w.net.Weather[r.index]
		switch f.Do {
		case simulations.LoseRegion:
			r.kill()
			undo = append(undo, r.revive)
		case simulations.HideRegion:
			r.hides++
			weather.Hidden = true
			undo = append(undo, func() { r.hides--; weather.Hidden = r.hides > 0 })
		case simulations.Drain:
			r.drain(1)
			w.say(override.Override{Do: override.Drain, Region: r.spec.Name})
			undo = append(undo, func() {
				r.drain(-1)
				w.say(override.Override{Do: override.Drain, Region: r.spec.Name, Lifts: true})
			})
		case simulations.Weight:
			w.say(override.Override{Do: override.Weight, Region: r.spec.Name, Weight: f.Share})
			undo = append(undo, func() { w.say(override.Override{Do: override.Weight, Region: r.spec.Name, Lifts: true}) })
		case simulations.Weather:
			r.skies = append(r.skies, f)
			r.suffer(weather)
			undo = append(undo, func() {
				r.skies = slices.DeleteFunc(r.skies, func(x *simulations.Fault) bool { return x == f })
				r.suffer(weather)
			})
		case simulations.Lie:
			r.lie = f.By
			undo = append(undo, func() { r.lie = 1 })
		case simulations.PoisonRTT:
			r.bend(f.By)
			undo = append(undo, func() {
				if r.bends == f.By { // else the next has begun
					r.bend(1)
				}
			})
		}
	}
	return all(undo)
}

func all(do []func()) func() {
	return func() {
		for _, f := range do {
			f()
		}
	}
}

// suffer makes a region's weather that of the newest fault that lasts.
func (r *region) suffer(w *network.Weather) {
	w.Loss, w.Delay = 0, 0
	if n := len(r.skies); n > 0 {
		w.Loss, w.Delay = share(r.skies[n-1].Loss), r.skies[n-1].Delay
	}
}

// drain is what the region's agents make of an operator's word, for one drain more or
// less.
func (r *region) drain(by int) {
	r.drains += by
	r.drained = r.spec.Drained || r.drains > 0
	for _, a := range r.agents {
		a.news()
	}
}

// pods are those that a fault strikes.
func (w *World) pods(f *simulations.Fault) []*pod {
	var out []*pod
	for _, r := range w.struck(f) {
		n := 0
		for _, p := range r.pods {
			if (f.Model == "" || f.Model == p.model.Name) && (f.Pods == 0 || n < f.Pods) {
				out = append(out, p)
				n++
			}
		}
	}
	return out
}

// strikePods are the faults of pods.
func (w *World) strikePods(f *simulations.Fault) func() {
	pods := w.pods(f)
	each := func(do func(*pod)) {
		for _, p := range pods {
			do(p)
		}
	}
	switch f.Do {
	case simulations.Crash:
		each((*pod).kill)
		return func() { each((*pod).back) }
	case simulations.CrashLoop:
		return w.loop(f, pods)
	case simulations.Hang:
		each(func(p *pod) { p.hang(true) })
		return func() { each(func(p *pod) { p.hang(false) }) }
	case simulations.Slow:
		each(func(p *pod) { p.gpu.Slow(f.By) })
		return func() { each(func(p *pod) { p.gpu.Slow(1) }) }
	case simulations.Fail:
		each(func(p *pod) { p.fails = share(f.Share) })
		return func() { each(func(p *pod) { p.fails = 0 }) }
	case simulations.Preempt:
		each(func(p *pod) { p.end(f.Grace) })
		return func() { w.replace(pods) }
	case simulations.Rollout:
		w.rollout(f, pods, 0)
	case simulations.Scale:
		to, _ := strconv.Atoi(f.To) // it was checked
		for _, r := range w.struck(f) {
			r.scale(f.Model, to, 0)
		}
	}
	return nil
}

// loop kills pods again and again; each time they are back at once, with their models to
// load.
func (w *World) loop(f *simulations.Fault, pods []*pod) func() {
	ended := false
	w.clock.Every(w.clock.Now(), f.Every, func() bool {
		if ended {
			return false
		}
		for _, p := range pods {
			p.kill()
			w.clock.After(restart, p.back)
		}
		return true
	})
	return func() { ended = true }
}

// restart is how long the kubelet takes to start a container again at first.
const restart = time.Second

// replace puts new pods in the place of those that were taken away.
func (w *World) replace(pods []*pod) {
	for _, p := range pods {
		p.region.newPod(p.model, p.kind).load()
		p.region.found()
	}
}

// rollout replaces pods one after another: the new one first, the old one when that is
// ready.
func (w *World) rollout(f *simulations.Fault, pods []*pod, i int) {
	if i == len(pods) {
		return
	}
	old := pods[i]
	r := old.region
	r.newPod(old.model, old.kind).load()
	r.found()
	w.clock.After(old.kind.Load, func() {
		old.end(max(f.Grace, time.Second))
		w.clock.After(f.Every, func() { w.rollout(f, pods, i+1) })
	})
}

// talk are the faults of directors and of what members say to each other.
func (w *World) talk(f *simulations.Fault) func() {
	var named []*site
	for _, d := range w.directors {
		if d.name == f.Director || f.Director == "" && f.Region == "" {
			named = append(named, d)
		}
	}
	return w.toggle(f, func(on bool) {
		for _, d := range named {
			d.suffer(f, on)
		}
		switch {
		case f.Do == simulations.Silence && f.Region != "":
			w.net.Weather[w.byName[f.Region].index].Silent = on
		case f.Do == simulations.Partition:
			w.net.Cut(w.node(string(f.Region)+f.Director), w.node(f.To), on)
		}
	})
}

// suffer is what a director alone suffers.
func (d *site) suffer(f *simulations.Fault, on bool) {
	switch f.Do {
	case simulations.LoseDirector:
		if d.down = on; !on {
			d.start(nil, director.Control{})
		}
	case simulations.Silence:
		d.deaf = on
	case simulations.Late:
		d.late = when(on, f.Delay)
	case simulations.Skew:
		d.skew = when(on, f.Shift) // a region's moves nothing: what it says has no time in it
	}
}

func when(on bool, d time.Duration) time.Duration {
	if !on {
		return 0
	}
	return d
}

// node is a region or a director by its name.
func (w *World) node(name string) network.Node {
	if r := w.byName[regions.ID(name)]; r != nil {
		return network.Region(r.index)
	}
	return network.Director(slices.IndexFunc(w.directors, func(d *site) bool { return d.name == name }))
}

func (w *World) resolvers(f *simulations.Fault, out bool) {
	for _, i := range w.people.kinds[f.Resolver] {
		w.people.caches[i].out = out
	}
}

// freeze has an operator freeze the plan.
func (w *World) freeze(*simulations.Fault) func() {
	w.say(override.Override{Do: override.Freeze})
	return func() { w.say(override.Override{Do: override.Freeze, Lifts: true}) }
}

// surge makes the load of a place's people more.
func (w *World) surge(f *simulations.Fault) func() {
	cells := make([]bool, len(w.people.cells))
	at, err := w.drill.Locate(f.Near)
	for i, c := range w.people.cells {
		cells[i] = f.Near == "" || err == nil && c.Known && workload.InSurge(at, c.Location)
	}
	if f.Near != "" && err == nil {
		cells[w.people.nearest(at)] = true
	}
	var undo []func()
	for _, l := range w.loads {
		if !workload.Surges(f, l.spec) {
			continue
		}
		l.surges = append(l.surges, surge{cells, f.By})
		undo = append(undo, func() {
			l.surges = slices.DeleteFunc(l.surges, func(s surge) bool { return &s.cells[0] == &cells[0] })
		})
	}
	return all(undo)
}
