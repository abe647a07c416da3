package gateway

import (
	"cmp"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/listing"
	"github.com/rhumb-lb/rhumb/internal/names"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/gateway/keyring"
)

// routedNames is a table with a policy's routes, and what it was made from.
type routedNames struct {
	table  *names.Table
	fleet  *names.Table        // from a namer
	models []regions.ModelName // or else from Options.Models
}

// namesUnder returns the current models with the routes of a policy.
func (g *Gateway) namesUnder(d *accessPolicy) *names.Table {
	var fleet *names.Table
	var models []regions.ModelName
	if g.forwarder.namer != nil {
		fleet = g.forwarder.Names()
	} else {
		models = g.opts.Models()
	}
	if last := d.names.Load(); last != nil && last.fleet == fleet && slices.Equal(last.models, models) {
		return last.table
	}
	own := make([]listing.Model, len(models))
	for i, name := range models {
		own[i].Name = name
	}
	table := cmp.Or(fleet, names.Of(g.opts.Region, own...)).WithRoutes(d.routes)
	d.names.Store(&routedNames{table, fleet, slices.Clone(models)})
	return table
}

// rightsOf returns what a key may use. A nil key may use everything.
func rightsOf(key *keyring.Key, table *names.Table) names.Rights { return table.RightsOf(key.Allows) }

func (v *requestState) rights() names.Rights { return rightsOf(v.key, v.names) }

// mayUse reports whether a request's key may use the name in v.route.model.
func (v *requestState) mayUse() bool {
	namesHolder := v.route.response != "" && v.names.Routes()[v.route.model] == nil && v.names.Canonical(v.route.model) == v.route.model
	if v.spilled.From != "" || namesHolder { // the client may have named a route that its key lists instead of this model
		return v.rights().Reaches(v.route.model)
	}
	return v.rights().MaySend(v.route.model)
}

// modelRefusal returns the error for a request whose key may not use its model.
func (v *requestState) modelRefusal() error {
	if v.spilled.From != "" && v.names.Model(v.route.model) == nil { // the key may list a spelling that is not known yet
		return notStarted("this region does not have the model of the spillover request")
	}
	return forbidden()
}

// scopeOf returns the regions that may serve a request.
func (g *Gateway) scopeOf(v *requestState) names.Scope {
	return names.NewScope(v.key.Bound(), g.spillResidency(v), g.opts.Geographies)
}

// lookUp describes a model as the regions that may serve a request have it, and reports whether any does.
func (g *Gateway) lookUp(v *requestState, model regions.ModelName) (_ listing.Model, listed bool) {
	return v.names.Model(model).Within(g.scopeOf(v))
}

// isInFleet reports whether a region that may serve a request lists a model.
func (g *Gateway) isInFleet(v *requestState, model regions.ModelName) bool {
	_, listed := g.lookUp(v, model)
	return listed
}

// isOutOfReach reports whether only regions that may not serve a request have a model. It ignores what
// [Gateway.spillResidency] adds, which is temporary.
func (g *Gateway) isOutOfReach(v *requestState, model regions.ModelName) bool {
	return v.names.IsOutOfReach(model, v.key.Bound(), v.residency, g.opts.Geographies)
}

// fleetModels returns the models of the regions that may serve a request.
func (g *Gateway) fleetModels(v *requestState) (models []regions.ModelName) {
	scope := g.scopeOf(v)
	for _, e := range v.names.Entries() {
		if slices.ContainsFunc(e.Holders, func(h names.Holder) bool { return scope(h.Region) }) {
			models = append(models, e.Name)
		}
	}
	return models
}

// usableNames returns the names under which the fleet and the key's providers would serve a request.
func (g *Gateway) usableNames(v *requestState) []regions.ModelName {
	models := g.fleetModels(v)
	if v.key != nil && g.opts.Providers != nil {
		for _, name := range g.opts.Providers.Models(v.key.Providers, v.residency) {
			models = append(models, v.names.Canonical(name))
		}
	}
	return v.rights().Names(models)
}
