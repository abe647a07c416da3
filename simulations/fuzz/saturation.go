package fuzz

import (
	"time"

	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine"
)

// fullShare is the utilization from which a fleet counts as full. A slot is free for a moment between two requests.
const fullShare = 0.9

// saturation tells the failures that routing could have avoided from those in a full fleet. The mean load does not:
// at 75%, the backlog of an outage takes three times as long to clear, and a few slots also fill by chance.
type saturation struct {
	loads     map[uint64]*simulations.Load    // by request, once it has reached a region
	busy      map[*simulations.Load][]float64 // the utilization of its model at the end of each second
	avoidable int                             // failures among the requests of finalWindow
}

// sampleUtilization records the share of each model's throughput that is in use. A missing pod counts as idle.
func (w *watcher) sampleUtilization() {
	for i := range w.drill.Load {
		l := &w.drill.Load[i]
		used := throughput(w.drill, l, func(r *simulations.Region, m simulations.Model) float64 {
			return w.world.BusyPods(r.Name, m.Name)
		})
		w.saturation.busy[l] = append(w.saturation.busy[l], used/w.finalThroughput(l))
	}
}

// countFailure counts a failed request of finalWindow, unless the fleet was full while it waited.
func (w *watcher) countFailure(id uint64, r simulations.Request) {
	s := &w.saturation
	busy := s.busy[s.loads[id]]
	delete(s.loads, id)
	if !r.Failed || r.Arrived < w.drill.For-finalWindow {
		return
	}
	waited := busy[max(0, min(len(busy)-1, int(r.Arrived/time.Second))):]
	mean := 0.0
	for _, x := range waited {
		mean += x / float64(len(waited))
	}
	if r.Cut || mean < fullShare {
		s.avoidable++
	}
}

// throughput returns the requests per second that the undrained regions can serve of a load, given their pod counts.
func throughput(d *simulations.Drill, l *simulations.Load, pods func(*simulations.Region, simulations.Model) float64) float64 {
	sum := 0.0
	for i := range d.World.Regions {
		r := &d.World.Regions[i]
		for _, m := range r.Models {
			if each, err := engine.Pace(m, l); err == nil && m.Name == l.Model && !r.Drained {
				sum += pods(r, m) * each
			}
		}
	}
	return sum
}
