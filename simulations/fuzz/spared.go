package fuzz

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine"
)

// leaveWithin is how long a region whose pods fail or stall may go on costing requests. It counts from the
// first request that meets the fault, since a region without requests cannot know of it.
const leaveWithin = 20 * time.Second

// harm checks the Spared invariant.
type harm struct {
	*watcher
	met    map[faultOfModel]time.Duration // when a request first met the fault
	faulty map[uint64]*simulations.Fault  // by request: the fault that returned it an error
}

type faultOfModel struct {
	fault *simulations.Fault
	model core.ModelName
}

func (h *harm) begin(w *watcher) {
	h.watcher, h.faulty = w, map[uint64]*simulations.Fault{}
	h.met = map[faultOfModel]time.Duration{}
}

// harmed handles a request that reached a faulty pod. A stall costs it time at least. An error costs nothing if
// a retry makes up for it.
func (h *harm) harmed(x engine.Harm) {
	f := h.overdue(x, h.requests.open[x.Request])
	switch {
	case f == nil:
	case x.Stalled:
		h.fail(Spared, "request %d was sent to a stalled pod of %s, %s after the stall began, although other regions have room",
			x.Request, x.Region, h.world.Now()-f.At)
	default:
		h.faulty[x.Request] = f
	}
}

func (h *harm) ended(id uint64, r simulations.Request) {
	if f := h.faulty[id]; f != nil && r.Failed {
		h.fail(Spared, "request %d failed on the pods of %s, %s after they began to fail, although other regions have room",
			id, f.Region, r.Arrived-f.At)
	}
	delete(h.faulty, id)
}

// overdue returns the fault that harmed a request, if it affects the whole region and the request should have
// been spared it.
func (h *harm) overdue(x engine.Harm, arrived time.Duration) *simulations.Fault {
	kind := simulations.Fail
	if x.Stalled {
		kind = simulations.Stall
	}
	for i := range h.drill.Timeline {
		f := &h.drill.Timeline[i]
		whole := f.Do == kind && f.Region == x.Region && f.Pods == 0 && (f.Model == "" || f.Model == x.Model)
		if now := h.world.Now(); !whole || now < f.At || f.For > 0 && now >= f.At+f.For {
			continue
		}
		key := faultOfModel{f, x.Model}
		if met, ok := h.met[key]; !ok || h.restartedSince(x.Region, met) {
			h.met[key] = h.world.Now()
		}
		if arrived >= h.met[key]+leaveWithin && h.canLeave(x.Region, x.Model) {
			return f
		}
	}
	return nil
}

// restartedSince reports whether a fault has stopped or replaced a region's agents or pods since the given time.
// Agents then have to find out again what the pods do.
func (h *harm) restartedSince(region core.RegionID, since time.Duration) bool {
	restarts := []simulations.Do{simulations.LoseRegion, simulations.Upgrade, simulations.Crash, simulations.CrashLoop, simulations.Hang}
	return slices.ContainsFunc(h.drill.Timeline, func(f simulations.Fault) bool {
		return f.Region == region && slices.Contains(restarts, f.Do) && f.At <= h.world.Now() && f.At+f.For > since
	})
}

// roomShare is the utilization up to which the healthy regions count as having room. Beyond it, bursts fill them.
const roomShare = 0.7

// canLeave reports whether a region's requests for a model have somewhere else to go: spillover is on, the region
// can reach the fleet, and the regions that no fault has touched have room for all the model's requests.
func (h *harm) canLeave(from core.RegionID, model core.ModelName) bool {
	d, now := h.drill, h.world.Now()
	touched, surge := []core.RegionID{from}, 1.0
	for _, f := range d.Timeline {
		switch {
		case f.At > now:
		case f.Do == simulations.Surge:
			surge *= max(1, f.By)
		case f.Do == simulations.HideRegion && f.Region == from, f.Do == simulations.Weather && f.Region == "":
			return false
		case f.Do != simulations.Invalid:
			touched = append(touched, f.Region, core.RegionID(f.To))
		}
	}
	i := slices.IndexFunc(d.Load, func(l simulations.Load) bool { return l.Model == model })
	if i < 0 || !d.World.Forward || isBound(d, model) || d.Load[i].Shape != "constant" {
		return false
	}
	rate, err := engine.Rate(d, &d.Load[i])
	capacity := throughput(d, &d.Load[i], func(r *simulations.Region, m simulations.Model) float64 {
		if slices.Contains(touched, r.Name) {
			return 0
		}
		return float64(m.Pods)
	})
	return err == nil && surge*rate < roomShare*capacity
}
