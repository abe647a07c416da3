package gateway

import (
	"slices"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
	"github.com/rhumb-lb/rhumb/internal/models/names"
)

// routedNames is a table with a policy's routes, and what it was made from.
type routedNames struct {
	table, fleet *names.Table
}

// namesUnder returns the current models with the routes of a policy.
func (g *Gateway) namesUnder(policy *accessPolicy) *names.Table {
	fleet := g.forwarder.Names()
	if last := policy.names.Load(); last != nil && last.fleet == fleet {
		return last.table
	}
	table := fleet.WithRoutes(policy.routes)
	policy.names.Store(&routedNames{table, fleet})
	return table
}

// rightsOf returns what a key may use. A nil key may use everything.
func rightsOf(key *keyring.Key, table *names.Table) names.Rights { return table.RightsOf(key.Allows) }

func (inbound *requestState) rights() names.Rights { return rightsOf(inbound.key, inbound.names) }

// mayUse reports whether a request's key may use the name in inbound.route.model.
func (inbound *requestState) mayUse() bool {
	namesHolder := inbound.route.response != "" && inbound.names.Routes()[inbound.route.model] == nil && inbound.names.Canonical(inbound.route.model) == inbound.route.model
	if inbound.isSpilledIn() || namesHolder { // the client may have named a route that its key lists instead of this model
		return inbound.rights().Reaches(inbound.route.model)
	}
	return inbound.rights().MaySend(inbound.route.model)
}

// modelRefusal returns the error for a request whose key may not use its model.
func (inbound *requestState) modelRefusal() error {
	if inbound.isSpilledIn() && inbound.names.Model(inbound.route.model) == nil { // the key may list a spelling that is not known yet
		return notStarted("this region does not have the model of the spillover request")
	}
	return forbidden()
}

// scopeOf returns the regions that may serve a request.
func (g *Gateway) scopeOf(inbound *requestState) names.Scope {
	return names.NewScope(inbound.key.Bound(), g.spillResidency(inbound), g.opts.Geographies)
}

// lookUp describes a model as the regions that may serve a request have it, and reports whether any does.
func (g *Gateway) lookUp(inbound *requestState, model core.ModelName) (_ listing.Model, listed bool) {
	return inbound.names.Model(model).Within(g.scopeOf(inbound))
}

// isInFleet reports whether a region that may serve a request lists a model.
func (g *Gateway) isInFleet(inbound *requestState, model core.ModelName) bool {
	_, listed := g.lookUp(inbound, model)
	return listed
}

// isOutOfReach reports whether only regions that may not serve a request have a model. It ignores what
// [Gateway.spillResidency] adds, which is temporary.
func (g *Gateway) isOutOfReach(inbound *requestState, model core.ModelName) bool {
	return inbound.names.IsOutOfReach(model, inbound.key.Bound(), inbound.residency, g.opts.Geographies)
}

// fleetModels returns the models of the regions that may serve a request.
func (g *Gateway) fleetModels(inbound *requestState) (models []core.ModelName) {
	scope := g.scopeOf(inbound)
	for _, e := range inbound.names.Entries() {
		if slices.ContainsFunc(e.Holders, func(h names.Holder) bool { return scope(h.Region) }) {
			models = append(models, e.Name)
		}
	}
	return models
}

// usableNames returns the names under which the fleet and the key's providers would serve a request.
func (g *Gateway) usableNames(inbound *requestState) []core.ModelName {
	models := g.fleetModels(inbound)
	if inbound.key != nil && g.opts.Providers != nil {
		for _, name := range g.opts.Providers.Models(inbound.key.Providers, inbound.residency, false) {
			models = append(models, inbound.names.Canonical(name))
		}
	}
	return inbound.rights().Names(models)
}
