package node

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
)

// updateNames returns the fleet's models as its gateways know them.
func (l *planLoop) updateNames(plan *director.Table, now time.Time) *names.Table {
	view := names.View{Snapshot: l.snapshot(), Rosters: l.followers()}
	for _, o := range plan.Orders.Holds {
		if o.Retires() {
			view.Retired = append(view.Retired, o.Model)
		}
	}
	return l.names.Update(view, now)
}

// exists reports whether a name is that of a model, or of a route that a region reports. Its plan outlasts that.
func (w *routingState) exists(name core.ModelName) bool {
	if w.directory.Has(name) || len(w.view.Index().Holders(name)) > 0 {
		return true
	}
	return slices.ContainsFunc(w.inputs.Snapshot.Regions(), func(r core.Region) bool {
		m := r.Model(name)
		return m != nil && m.Follows == ""
	})
}

// isRemoved reports whether a model was taken off its servers, and no route has its name.
func (w *routingState) isRemoved(name core.ModelName) bool {
	return w.directory.WasRemoved(name) && !w.exists(name)
}
