package agent

import (
	"cmp"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// This file answers the gateway's questions about the targets of a route.

// IsDown reports whether no region that may serve a request has a pod in rotation for it.
func (p *forwarder) IsDown(req core.Query) bool { return p.agent.isDown(req) }

func (a *Agent) isDown(req core.Query) bool {
	if adapter, ok := a.catalog.Load().Adapters[req.Model]; ok {
		req.Adapter, req.Model, req.Pods = req.Model, adapter.Base, adapter.Pods
	}
	return !a.pool.Serves(&req) && (a.spill == nil || !a.spill.Serves(a.opts.Now(), &req))
}

// ShowDemand makes a request that another model serves count as demand where it would have waited for a pod.
func (p *forwarder) ShowDemand(req core.Query) {
	a := p.agent
	model := cmp.Or(a.catalog.Load().Adapters[req.Model].Base, req.Model)
	switch entry := a.names.table.Load().Model(req.Model); {
	case a.pool.HasModel(model):
		p.CountUnmet(model)
	case a.spill == nil:
	case entry != nil && len(entry.Holders) > 0:
		p.ReportUnmet(req)
	case spillover{a.spill, a}.Knows(model):
		p.CountUnmet(model)
	}
}

// isDownEverywhere reports whether no region has a pod in rotation for a model, with any API.
func (a *Agent) isDownEverywhere(model core.ModelName) bool {
	return !slices.ContainsFunc([]core.Frontend{core.OpenAI, core.HTTP, core.GRPC}, func(f core.Frontend) bool {
		return !a.isDown(core.Query{Request: core.Request{Model: model, Frontend: f}})
	})
}
