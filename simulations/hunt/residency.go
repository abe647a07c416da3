package hunt

import (
	"slices"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/simulations"
)

// bindEvery is the interval between seeds whose drills have geographies.
const bindEvery = 4

// bind labels the regions, and binds half of each load to a geography that has its model.
func (g *generator) bind() {
	d := g.d
	for i := range d.World.Regions {
		d.World.Regions[i].Geographies = pick(g, nil, []string{"eu"}, []string{"eu"}, []string{"us"}, []string{"de", "eu"})
	}
	for i := range d.Load {
		var labels []string
		for _, r := range d.World.Regions {
			if slices.ContainsFunc(r.Models, func(m simulations.Model) bool { return m.Name == d.Load[i].Model }) {
				labels = append(labels, r.Geographies...)
			}
		}
		if len(labels) > 0 {
			d.Load[i].Fill /= 2
			bound := d.Load[i]
			bound.Geography = pick(g, labels...)
			d.Load = append(d.Load, bound)
		}
	}
}

// reached checks the Resident invariant.
func (w *watcher) reached(request uint64, l *simulations.Load, r *simulations.Region) {
	if l.Geography != "" && !slices.Contains(r.Geographies, l.Geography) {
		w.fail(Resident, "request %d is bound to %s, but reached region %s, which has the geographies %v", request, l.Geography, r.Name, r.Geographies)
	}
}

// isBound reports whether some of a model's requests cannot use all of its regions. Spare capacity then proves nothing.
func (w *watcher) isBound(m regions.ModelName) bool {
	return slices.ContainsFunc(w.drill.Load, func(l simulations.Load) bool { return l.Model == m && l.Geography != "" })
}
