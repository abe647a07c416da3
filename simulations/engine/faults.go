package engine

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine/network"
	"github.com/rhumb-lb/rhumb/simulations/internal/workload"
)

// inject applies a fault and schedules its end.
func (w *World) inject(f *simulations.Fault) {
	w.recorder.Event(w.clock.Now(), "%s", f)
	end := injectors[f.Do](w, f)
	if f.For > 0 && end != nil {
		w.clock.After(f.For, func() {
			w.recorder.Event(w.clock.Now(), "end of %s", f)
			end()
		})
	}
}

// injectors maps each kind of fault to a function that applies it and returns an undo function,
// or nil.
var injectors = map[simulations.Do]func(*World, *simulations.Fault) func(){
	simulations.LoseRegion: (*World).injectRegionFault, simulations.HideRegion: (*World).injectRegionFault,
	simulations.Drain: (*World).injectRegionFault, simulations.Weather: (*World).injectRegionFault, simulations.Lie: (*World).injectRegionFault,
	simulations.PoisonRTT: (*World).injectRegionFault, simulations.Weight: (*World).injectRegionFault,
	simulations.Crash: (*World).injectPodFault, simulations.CrashLoop: (*World).injectPodFault, simulations.Hang: (*World).injectPodFault,
	simulations.Slow: (*World).injectPodFault, simulations.Fail: (*World).injectPodFault, simulations.Preempt: (*World).injectPodFault,
	simulations.Rollout: (*World).injectPodFault, simulations.Scale: (*World).injectPodFault,
	simulations.LoseDirector: (*World).injectControlFault, simulations.Late: (*World).injectControlFault, simulations.Silence: (*World).injectControlFault,
	simulations.Partition: (*World).injectControlFault, simulations.Skew: (*World).injectControlFault,
	simulations.LoseResolver: (*World).loseResolvers,
	simulations.Stall:        (*World).injectPodFault,
	simulations.Invalid:      (*World).sendInvalid,
	simulations.Fatal:        (*World).sendFatal,
	simulations.Link:         (*World).limitLink,
	simulations.Freeze:       (*World).freeze,
	simulations.Surge:        (*World).surge,
	simulations.Upgrade:      (*World).upgrade,
	simulations.BadConfig:    (*World).rejectConfig,
}

// checkFaults returns an error if the drill uses a fault that the engine does not support.
func checkFaults(d *simulations.Drill) error {
	for i := range d.Timeline {
		if injectors[d.Timeline[i].Do] == nil {
			return fmt.Errorf("timeline[%d].do: fault %s is not supported in virtual time", i, d.Timeline[i].Do)
		}
	}
	return nil
}

// rejectConfig only records an event, because real daemons validate a whole config before applying it.
func (w *World) rejectConfig(f *simulations.Fault) func() {
	w.recorder.Event(w.clock.Now(), "%s%s: rejected an invalid config and kept the current one", f.Region, f.Director)
	return nil
}

// upgrade restarts a director, or a region's agents one at a time. The protocol version does
// not change, because only one exists.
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

// toggle applies a fault by calling do(true), and returns a function that ends it by calling do(false).
func toggle(do func(on bool)) func() {
	do(true)
	return func() { do(false) }
}

// targetRegions returns the region that f names, or all regions if it names none.
func (w *World) targetRegions(f *simulations.Fault) []*region {
	if f.Region == "" {
		return w.regions
	}
	return []*region{w.byName[f.Region]}
}

// injectRegionFault applies a fault that affects whole regions.
func (w *World) injectRegionFault(f *simulations.Fault) func() {
	var undo []func()
	for _, r := range w.targetRegions(f) {
		weather := &w.net.Weather[r.index]
		switch f.Do {
		case simulations.LoseRegion:
			r.kill()
			undo = append(undo, r.revive)
		case simulations.HideRegion:
			if r.hides++; r.hides == 1 {
				r.hiddenAt = w.clock.Now()
			}
			weather.Hidden = true
			undo = append(undo, func() { r.hides--; weather.Hidden = r.hides > 0 })
		case simulations.Drain:
			r.drain(1)
			w.submitOverride(override.Override{Do: override.Drain, Region: r.spec.Name})
			undo = append(undo, func() {
				r.drain(-1)
				w.submitOverride(override.Override{Do: override.Drain, Region: r.spec.Name, Lifts: true})
			})
		case simulations.Weight:
			w.submitOverride(override.Override{Do: override.Weight, Region: r.spec.Name, Weight: f.Share})
			undo = append(undo, func() { w.submitOverride(override.Override{Do: override.Weight, Region: r.spec.Name, Lifts: true}) })
		case simulations.Weather:
			r.impairments = append(r.impairments, f)
			r.applyImpairment(weather)
			undo = append(undo, func() {
				r.impairments = slices.DeleteFunc(r.impairments, func(x *simulations.Fault) bool { return x == f })
				r.applyImpairment(weather)
			})
		case simulations.Lie:
			r.slotFactor = f.By
			undo = append(undo, func() { r.slotFactor = 1 })
		case simulations.PoisonRTT:
			r.setRTTFactor(f.By)
			undo = append(undo, func() {
				if r.rttFactor == f.By { // otherwise a later fault has replaced this one
					r.setRTTFactor(1)
				}
			})
		}
	}
	return all(undo)
}

// all returns a function that calls each of the given ones.
func all(do []func()) func() {
	return func() {
		for _, f := range do {
			f()
		}
	}
}

// applyImpairment sets loss and delay from the most recent active fault of kind "weather" (network
// impairment).
func (r *region) applyImpairment(w *network.Weather) {
	w.Loss, w.Delay = 0, 0
	if n := len(r.impairments); n > 0 {
		w.Loss, w.Delay = share(r.impairments[n-1].Loss), r.impairments[n-1].Delay
	}
}

// drain adjusts the number of active drains and has the agents announce the result.
func (r *region) drain(by int) {
	r.drains += by
	r.drained = r.spec.Drained || r.drains > 0
	for _, a := range r.agents {
		a.announceChange()
	}
}

// targetPods returns the pods that f affects.
func (w *World) targetPods(f *simulations.Fault) []*pod {
	var out []*pod
	for _, r := range w.targetRegions(f) {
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

// injectPodFault applies a fault that affects pods.
func (w *World) injectPodFault(f *simulations.Fault) func() {
	pods := w.targetPods(f)
	each := func(do func(*pod)) {
		for _, p := range pods {
			do(p)
		}
	}
	switch f.Do {
	case simulations.Crash:
		each((*pod).kill)
		return func() { each((*pod).restore) }
	case simulations.CrashLoop:
		return w.crashLoop(f, pods)
	case simulations.Hang:
		each(func(p *pod) { p.hang(true) })
		return func() { each(func(p *pod) { p.hang(false) }) }
	case simulations.Stall:
		each(func(p *pod) { p.stall(1) })
		return func() { each(func(p *pod) { p.stall(-1) }) }
	case simulations.Slow:
		each(func(p *pod) { p.gpu.Slow(f.By) })
		return func() { each(func(p *pod) { p.gpu.Slow(1) }) }
	case simulations.Fail:
		each(func(p *pod) { p.fails = share(f.Share) })
		return func() { each(func(p *pod) { p.fails = 0 }) }
	case simulations.Preempt:
		each(func(p *pod) { p.terminate(f.Grace) })
		return func() { w.replace(pods) }
	case simulations.Rollout:
		w.rollout(f, pods, 0)
	case simulations.Scale:
		to, _ := strconv.Atoi(f.To) // already validated
		for _, r := range w.targetRegions(f) {
			r.scale(f.Model, to, 0)
		}
	}
	return nil
}

// crashLoop kills the pods every f.Every and brings them back after restartDelay.
func (w *World) crashLoop(f *simulations.Fault, pods []*pod) func() {
	ended := false
	w.clock.Every(w.clock.Now(), f.Every, func() bool {
		if ended {
			return false
		}
		for _, p := range pods {
			p.kill()
			w.clock.After(restartDelay, p.restore)
		}
		return true
	})
	return func() { ended = true }
}

// restartDelay is the time the kubelet takes for a container's first restart.
const restartDelay = time.Second

// replace starts a new pod for each preempted one.
func (w *World) replace(pods []*pod) {
	for _, p := range pods {
		p.region.newPod(p.model, p.kind).load()
		p.region.syncPods()
	}
}

// rollout replaces pods one at a time, terminating each when its replacement is ready.
func (w *World) rollout(f *simulations.Fault, pods []*pod, i int) {
	if i == len(pods) {
		return
	}
	old := pods[i]
	r := old.region
	old.replaced = true
	r.newPod(old.model, old.kind).load()
	r.syncPods()
	w.clock.After(old.kind.Load, func() {
		old.terminate(max(f.Grace, time.Second))
		w.clock.After(f.Every, func() { w.rollout(f, pods, i+1) })
	})
}

// injectControlFault applies a fault that affects directors or gossip.
func (w *World) injectControlFault(f *simulations.Fault) func() {
	var named []*directorNode
	for _, d := range w.directors {
		if d.name == f.Director || f.Director == "" && f.Region == "" {
			named = append(named, d)
		}
	}
	return toggle(func(on bool) {
		for _, d := range named {
			d.setFault(f, on)
		}
		switch {
		case f.Do == simulations.Silence && f.Region != "":
			w.net.Weather[w.byName[f.Region].index].Silent = on
		case f.Do == simulations.Partition:
			w.net.Cut(w.node(string(f.Region)+f.Director), w.node(f.To), on)
		}
	})
}

// setFault turns a single-director fault on or off.
func (d *directorNode) setFault(f *simulations.Fault, on bool) {
	switch f.Do {
	case simulations.LoseDirector:
		if d.down = on; !on {
			d.start(nil, director.Control{})
		}
	case simulations.Silence:
		d.isolated = on
	case simulations.Late:
		d.delay = when(on, f.Delay)
	case simulations.Skew:
		d.skew = when(on, f.Shift) // a region's skew has no effect: statuses carry no timestamps
	}
}

// when returns d if on is set, and otherwise zero.
func when(on bool, d time.Duration) time.Duration {
	if !on {
		return 0
	}
	return d
}

// node returns the network node of the named region or director.
func (w *World) node(name string) network.Node {
	if r := w.byName[core.RegionID(name)]; r != nil {
		return network.Region(r.index)
	}
	return network.Director(slices.IndexFunc(w.directors, func(d *directorNode) bool { return d.name == name }))
}

func (w *World) loseResolvers(f *simulations.Fault) func() {
	return toggle(func(on bool) {
		for _, i := range w.population.kinds[f.Resolver] {
			w.population.caches[i].down = on
		}
	})
}

// freeze submits a freeze override and returns a function that lifts it.
func (w *World) freeze(*simulations.Fault) func() {
	w.submitOverride(override.Override{Do: override.Freeze})
	return func() { w.submitOverride(override.Override{Do: override.Freeze, Lifts: true}) }
}

// surge multiplies the load from clients near f.Near, or from all clients.
func (w *World) surge(f *simulations.Fault) func() {
	cells := make([]bool, len(w.population.cells))
	at, err := w.drill.Locate(f.Near)
	for i, c := range w.population.cells {
		cells[i] = f.Near == "" || err == nil && c.Known && workload.InSurge(at, c.Location)
	}
	if f.Near != "" && err == nil {
		cells[w.population.nearest(at)] = true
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
