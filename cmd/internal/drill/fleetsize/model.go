package fleetsize

import (
	"fmt"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/sizing/requirements"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine"
)

// model is one model of a drill. Simulated models share no resources, so each model is judged alone. The slices present
// (pods), pace (the throughput of one pod) and weight are indexed like the drill's regions.
type model struct {
	name    core.ModelName
	drill   simulations.Drill // a copy without other models and autoscalers, and with each fill turned into a rate
	peak    simulations.RecordedPeak
	present []int
	serving []int     // the indexes of the regions that have pods and are not drained
	rate    float64   // requests per second of all loads, except traces and those of low priority
	pace    []float64 // the throughput of one pod: the requests that it completes per second when full
	weight  []float64 // the share of its region's needed capacity that one pod provides; see weighPods
	uses    []requirements.Use
	// neighbors are the other models with shared pods in a region where this one has such pods.
	neighbors []*model
}

// modelsOf returns a model for each model name that the drill's loads use.
func modelsOf(d *simulations.Drill) (all []*model, err error) {
	for _, l := range d.Load {
		if slices.ContainsFunc(all, func(m *model) bool { return m.name == l.Model }) {
			continue
		}
		m := &model{name: l.Model, drill: *d, peak: d.Recorded.PeakOf(string(l.Model))}
		m.isolate()
		if err := m.fixLoad(); err != nil {
			return nil, fmt.Errorf("load of %s: %w", m.name, err)
		}
		m.uses = slices.DeleteFunc(usesOf(d), func(u requirements.Use) bool { return u.Model != string(m.name) })
		m.weighPods()
		all = append(all, m)
	}
	for _, m := range all {
		for _, other := range all {
			if other != m && slices.ContainsFunc(m.peak.TimeShares, func(s simulations.RecordedShare) bool { return other.timeShare(s.Region) < 1 }) {
				m.neighbors = append(m.neighbors, other)
			}
		}
	}
	return all, nil
}

// timeShare returns the part of its pods' time that the model has in the named region.
func (m *model) timeShare(region string) float64 {
	for _, s := range m.peak.TimeShares {
		if s.Region == region && s.Share > 0 {
			return min(1, s.Share)
		}
	}
	return 1
}

// isolate reduces m.drill to this model alone, and sets m.present and m.serving. It also removes the autoscalers, and the
// expectations that name a region.
func (m *model) isolate() {
	d := &m.drill
	isOther := func(name core.ModelName) bool { return name != "" && name != m.name }
	d.Awaits = ""
	d.Load = slices.DeleteFunc(slices.Clone(d.Load), func(l simulations.Load) bool { return isOther(l.Model) })
	d.Timeline = slices.DeleteFunc(slices.Clone(d.Timeline), func(f simulations.Fault) bool { return isOther(f.Model) })
	d.Want = slices.DeleteFunc(slices.Clone(d.Want), func(e simulations.Expectation) bool { return isOther(e.Model) || e.Region != "" })
	d.World.Regions = slices.Clone(d.World.Regions)
	for i := range d.World.Regions {
		r := &d.World.Regions[i]
		own := r.Models[max(0, slices.IndexFunc(r.Models, func(x simulations.Model) bool { return x.Name == m.name }))]
		if own.Name != m.name {
			own.Pods = 0
		}
		r.Models = []simulations.Model{own}
		r.Autoscale = nil
		m.present = append(m.present, own.Pods)
		if own.Pods > 0 && !r.Drained {
			m.serving = append(m.serving, i)
		}
	}
}

// fixLoad replaces the fill of each load by the rate that it gives with the present pods, so that the load stays the same
// when other sizes are tried. It also sets m.rate, the total rate, and m.pace, the throughput of one pod in each region for
// the drill's mix of loads.
func (m *model) fixLoad() (err error) {
	busy := make([]float64, len(m.present)) // for each region, how many of its pods the whole load would fill
	for i := range m.drill.Load {
		l := &m.drill.Load[i]
		if l.Shape == "trace" {
			continue
		}
		if l.Rate, err = engine.Rate(&m.drill, l); err != nil {
			return err
		}
		l.Fill = 0
		if l.Priority == "low" {
			continue
		}
		m.rate += l.Rate
		for r, region := range m.drill.World.Regions {
			pace, err := engine.Pace(region.Models[0], l)
			if err != nil {
				return err
			}
			busy[r] += l.Rate / pace
		}
	}
	for r, region := range m.drill.World.Regions {
		m.pace = append(m.pace, float64(region.Models[0].Slots)) // with only traces, just the ratio between regions matters
		if m.rate > 0 {
			m.pace[r] = m.rate / busy[r]
		}
	}
	return nil
}

func (m *model) regionName(i int) string { return string(m.drill.World.Regions[i].Name) }

// withPods returns a copy of the model's drill in which region i has pods[i] pods.
func (m *model) withPods(pods []int) *simulations.Drill {
	d := m.drill
	d.World.Regions = slices.Clone(d.World.Regions)
	for i := range d.World.Regions {
		r := &d.World.Regions[i]
		r.Models = slices.Clone(r.Models)
		r.Models[0].Pods = pods[i]
	}
	return &d
}

func sum(pods []int) (total int) {
	for _, n := range pods {
		total += n
	}
	return total
}
