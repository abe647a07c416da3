package fuzz

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine"
)

// answers checks the Answered and Drained invariants.
type answers struct {
	*watcher
	views []directorView // by director
}

// directorView is what a director has learned about the regions since it last started.
type directorView struct {
	life   int
	models map[core.ModelName]bool
	drains map[core.RegionID]time.Duration // when each drain first appeared in a plan
	table  *director.Table
}

func (a *answers) begin(w *watcher) {
	a.watcher, a.views = w, make([]directorView, len(w.drill.World.Directors))
}

func (a *answers) planned(p engine.Planning) {
	h := &a.views[p.Director]
	if h.life != p.Life {
		*h = directorView{life: p.Life, models: map[core.ModelName]bool{}, drains: map[core.RegionID]time.Duration{}}
	}
	h.table = p.Table
	for _, r := range p.Inputs.Snapshot.Regions() {
		for _, m := range r.Models {
			h.models[m.Name] = true
		}
		if _, ok := h.drains[r.ID]; !r.Draining {
			delete(h.drains, r.ID)
		} else if !ok {
			h.drains[r.ID] = a.world.Now()
		}
	}
}

func (a *answers) answered(ns int, q engine.Question, got engine.Answer, ok bool) {
	h := &a.views[ns]
	alive := h.life != 0 && a.world.Life(ns) == h.life
	switch {
	case !ok && alive && h.models[q.Model] && (q.Host == "" || hasRegion(h.table.At(q.Host), q.Model)):
		a.fail(Answered, "director %d returned no answer for model %s to client %s", ns, q.Model, q.Client.Unit)
	case ok && len(got.Regions) == 0:
		a.fail(Answered, "director %d returned an empty answer for model %s to client %s", ns, q.Model, q.Client.Unit)
	}
	for _, i := range got.Regions {
		r := &a.drill.World.Regions[i]
		if !slices.ContainsFunc(r.Models, func(m simulations.Model) bool { return m.Name == q.Model }) {
			a.fail(Answered, "director %d routed client %s for model %s to region %s, which never served that model", ns, q.Client.Unit, q.Model, r.Name)
		}
	}
	if !ok || !alive || len(got.Regions) == 0 {
		return
	}
	to := a.drill.World.Regions[got.Regions[0]].Name
	since, drained := h.drains[to]
	s := h.table.At(q.Host).Services[q.Model]
	if !drained || s == nil {
		return
	}
	for i, x := range s.Supply {
		if other := h.table.Regions[i].ID; x.Tier == director.Fit && other != to {
			a.fail(Drained, "director %d routed client %s for model %s to region %s, known to be drained since %s, although %s is healthy",
				ns, q.Client.Unit, q.Model, to, since, other)
			return
		}
	}
}

// hasRegion reports whether t knows a region for a model.
func hasRegion(t *director.Table, m core.ModelName) bool {
	s := t.Services[m]
	return s != nil && slices.ContainsFunc(s.Supply, func(x director.Supply) bool { return x.Tier != director.Absent })
}
