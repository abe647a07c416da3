package gateway

import (
	"cmp"
	"net/http"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/internal/engine"
	"github.com/rhumb-lb/rhumb/regions/internal/modelstats"
	"github.com/rhumb-lb/rhumb/regions/rpc"
)

// details returns the engines' fields for a name in /v1/models. A route has those of the targets that the
// request's key may reach.
func (g *Gateway) details(v *requestState, name regions.ModelName) (merged engine.Details) {
	route := v.rights().Route(name)
	if route == nil {
		model, _ := g.lookUp(v, v.names.Canonical(name))
		return model.Details
	}
	for _, t := range route.Targets {
		if t.Weight > 0 && route.Permits(v.rights().Via(route), t.Model) {
			model, _ := g.lookUp(v, t.Model)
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
func (g *Gateway) statistics(v *requestState, r *http.Request) bool {
	all, err := g.forwarder.Statistics(r.Context())
	if err != nil {
		return true // the client has left
	}
	selected := modelstats.Report{Models: []modelstats.Model{}}
	for _, m := range all.Models {
		if g.selects(v, m) {
			selected.Models = append(selected.Models, m)
		}
	}
	switch {
	case len(selected.Models) == 0 && v.route.model != "":
		return false
	case v.route.frontend != regions.GRPC:
		writeJSON(v, selected)
	default:
		if message, err := selected.Proto(); err != nil {
			rpc.Refuse(v, rpc.Internal, "cannot encode the pods' statistics: "+err.Error())
		} else {
			rpc.Reply(v, message)
		}
	}
	return true
}

// selects reports whether m belongs in the response to a request for statistics.
func (g *Gateway) selects(v *requestState, m modelstats.Model) bool {
	if v.route.model == "" {
		return v.names.Model(m.Name).In(g.opts.Region) != nil && v.rights().Model(m.Name)
	}
	version := cmp.Or(v.state.version, v.route.version)
	return m.Name == v.route.model && (version == "" || version == m.Version)
}
