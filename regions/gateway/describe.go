package gateway

import (
	"cmp"
	"net/http"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
	"github.com/rhumb-lb/rhumb/regions/engines/modelstats"
)

// details returns the engines' fields for a name in /v1/models. A route has those of the targets that the
// request's key may reach.
func (g *Gateway) details(inbound *requestState, name core.ModelName) (merged listing.Details) {
	route := inbound.rights().Route(name)
	if route == nil {
		model, _ := g.lookUp(inbound, inbound.names.Canonical(name))
		return model.Details
	}
	for _, t := range route.Targets {
		if t.Weight > 0 && route.Permits(inbound.rights().Via(route), t.Model) {
			model, _ := g.lookUp(inbound, t.Model)
			merged = merged.Merge(model.Details)
		}
	}
	return merged
}

// asksStatistics reports whether the request is for Triton's statistics. Without a model, it is for all models.
func (r route) asksStatistics() bool { return r.name == routeStats || r.name == callStatistics }

// statistics answers a request for Triton's statistics with the sum over the region's pods. It returns false
// if they have none for the requested model. The request is then forwarded, for the engine's own error or
// another region's answer.
func (g *Gateway) statistics(inbound *requestState, r *http.Request) bool {
	all, err := g.forwarder.Statistics(r.Context())
	if err != nil {
		return true // the client has left
	}
	selected := modelstats.Report{Models: []modelstats.Model{}}
	for _, m := range all.Models {
		if g.selects(inbound, m) {
			selected.Models = append(selected.Models, m)
		}
	}
	switch {
	case len(selected.Models) == 0 && inbound.route.model != "":
		return false
	case inbound.route.frontend != core.GRPC:
		writeJSON(inbound, selected)
	default:
		if message, err := selected.Proto(); err != nil {
			rpc.Refuse(inbound, rpc.Internal, "cannot encode the pods' statistics: "+err.Error())
		} else {
			rpc.Reply(inbound, message)
		}
	}
	return true
}

// selects reports whether m belongs in the response to a request for statistics.
func (g *Gateway) selects(inbound *requestState, m modelstats.Model) bool {
	if inbound.route.model == "" {
		return inbound.names.Model(m.Name).In(g.opts.Region) != nil && inbound.rights().Model(m.Name)
	}
	version := cmp.Or(inbound.state.version, inbound.route.version)
	return m.Name == inbound.route.model && (version == "" || version == m.Version)
}
