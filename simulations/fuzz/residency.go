package fuzz

import (
	"fmt"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
)

// bindEvery is the interval between seeds whose drills have geographies.
const bindEvery = 4

// bind labels the regions, and binds half of each load to a geography that has its model. It adds up to two providers.
func (g *generator) bind() {
	d := g.d
	for i := range d.World.Regions {
		d.World.Regions[i].Geographies = g.geographies()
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
	if slices.ContainsFunc(g.models, func(m core.ModelName) bool { return isBound(d, m) }) {
		for i := range g.IntN(3) {
			d.World.Providers = append(d.World.Providers, simulations.Provider{
				Name: fmt.Sprintf("p%d", i+1), Geographies: g.geographies(), Concurrency: pick(g, 0, 2, 16),
			})
		}
	}
}

func (g *generator) geographies() []string {
	return pick(g, nil, []string{"eu"}, []string{"eu"}, []string{"us"}, []string{"de", "eu"})
}

func (w *watcher) reached(request uint64, l *simulations.Load, r *simulations.Region) {
	w.saturation.loads[request] = l
	w.checkResident(request, l, "region", string(r.Name), r.Geographies)
}

func (w *watcher) hosted(request uint64, l *simulations.Load, p *simulations.Provider) {
	w.checkResident(request, l, "provider", p.Name, p.Geographies)
}

func (w *watcher) checkResident(request uint64, l *simulations.Load, kind, name string, geographies []string) {
	if l.Geography != "" && !slices.Contains(geographies, l.Geography) {
		w.fail(Resident, "request %d is bound to %s, but reached %s %s, which has the geographies %v", request, l.Geography, kind, name, geographies)
	}
}

// isBound reports whether some of a model's requests cannot use all of its regions. Spare capacity then proves nothing.
func isBound(d *simulations.Drill, m core.ModelName) bool {
	return slices.ContainsFunc(d.Load, func(l simulations.Load) bool { return l.Model == m && l.Geography != "" })
}
