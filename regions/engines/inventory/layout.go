package inventory

import (
	"context"
	"net/netip"
	"net/url"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/engines/modelconfig"
)

// Layout reads how the Triton server at an address schedules a model. On another server, a model with several names
// has the first as its engine, and any other has the zero layout.
func (inv *Inventory) Layout(ctx context.Context, at netip.AddrPort, model core.ModelName) (modelconfig.Layout, error) {
	ctx, cancel := inv.withTimeout(ctx, at, queryTimeout, requestsPerInspection)
	defer cancel()
	s := inv.at(at)
	if !s.addresses().HTTP.IsValid() {
		if e := &s.server.Engine; e.Router != nil || e.LoadsOnDemand { // each name may have its own processes
			return modelconfig.Layout{}, nil
		}
		m, _ := s.server.Engine.Find(s.served, s.ownName(model))
		return modelconfig.Layout{Engine: engine.FirstName(s.server.Models, m)}, nil
	}
	layout, err := modelconfig.Resolve(s.kserveName(model), func(name core.ModelName) ([]byte, error) {
		return inv.get(ctx, at, "/v2/models/"+url.PathEscape(string(name))+"/config")
	})
	return layout, unlessAbsent(err)
}
