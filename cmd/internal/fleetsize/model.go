package fleetsize

import (
	"fmt"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/podspeed"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine"
)

// model is one model of a drill. Simulated models share nothing, so each is judged alone. Slices are indexed like the
// drill's regions.
type model struct {
	name    regions.ModelName
	drill   simulations.Drill // without other models and autoscalers, and with a load that does not depend on the pods
	peak    simulations.RecordedPeak
	present []int
	serving []int     // the regions that have pods and are not drained
	rate    float64   // of the loads that are not traces
	pace    []float64 // requests per second of a full pod
}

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
		all = append(all, m)
	}
	return all, nil
}

func (m *model) isolate() {
	d := &m.drill
	isOther := func(name regions.ModelName) bool { return name != "" && name != m.name }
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

// fixLoad replaces each fill by its rate, and finds the pods' pace for the mix of loads.
func (m *model) fixLoad() (err error) {
	busy := make([]float64, len(m.present)) // pods of each region that the whole load would fill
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
		m.pace = append(m.pace, float64(region.Models[0].Slots)) // for a trace, only proportions matter
		if m.rate > 0 {
			m.pace[r] = m.rate / busy[r]
		}
	}
	return nil
}

func (m *model) regionName(i int) string { return string(m.drill.World.Regions[i].Name) }

// overload says why the other regions' throughput is too low after a loss, or returns "". A drill of a few minutes can
// miss a queue that grows slowly.
func (m *model) overload(pods []int, lost int) string {
	var throughput float64
	for _, r := range m.serving {
		if r != lost {
			throughput += float64(pods[r]) * m.pace[r]
		}
	}
	if m.rate <= podspeed.Usable*throughput || len(m.drill.World.Providers) > 0 {
		return ""
	}
	return fmt.Sprintf("without %s, the pods of %s can complete %.1f requests a second; a load of %.1f needs %.1f",
		m.regionName(lost), m.name, throughput, m.rate, m.rate/podspeed.Usable)
}

// withPods returns the model's drill with other numbers of pods.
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

func isLoss(f simulations.Fault) bool { return f.Do == simulations.LoseRegion }

// losing returns the drill in which the given region is the one that is lost.
func (m *model) losing(pods []int, lost int) *simulations.Drill {
	d := m.withPods(pods)
	d.Name = fmt.Sprintf("%s on %d pods, losing %s", m.name, sum(pods), m.regionName(lost))
	d.About = ""
	d.Timeline = slices.Clone(d.Timeline)
	d.Timeline[slices.IndexFunc(d.Timeline, isLoss)].Region = d.World.Regions[lost].Name
	return d
}

// spread divides pods so that the regions' throughputs are as equal as limits allow, which needs the fewest spare ones.
func (m *model) spread(total int, limits []int) []int {
	pods := make([]int, len(m.present))
	for range total {
		weakest := -1
		for _, r := range m.serving {
			isWeaker := weakest < 0 || float64(pods[r])*m.pace[r] < float64(pods[weakest])*m.pace[weakest]
			if isWeaker && pods[r] < limits[r] {
				weakest = r
			}
		}
		pods[weakest]++
	}
	return pods
}

func sum(pods []int) (total int) {
	for _, n := range pods {
		total += n
	}
	return total
}
