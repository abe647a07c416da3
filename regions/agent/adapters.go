package agent

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

// Forward implements gateway.Forwarder.
func (p forwarder) Forward(w http.ResponseWriter, r *http.Request, req regions.Request) {
	if adapter, ok := p.agent.catalog.Load().Adapters[req.Model]; ok {
		req.Adapter, req.Model = req.Model, adapter.Base
		if req.Pods == nil {
			req.Pods = adapter.Pods
		}
	}
	if len(req.Only) > 0 {
		p.agent.restricted.Store(true)
	}
	p.Proxy.Forward(w, r, req)
}

// RouteOf tells the gateway how a model recovers from a lost pod. An adapter has its base model's settings.
func (p forwarder) RouteOf(name regions.ModelName) proxy.Route {
	return p.Proxy.RouteOf(cmp.Or(p.agent.catalog.Load().Adapters[name].Base, name))
}

// IsAdapter tells the gateway whether a name is that of a LoRA adapter.
func (p forwarder) IsAdapter(name regions.ModelName) bool {
	_, ok := p.agent.catalog.Load().Adapters[name]
	return ok
}

// BaseOf tells the gateway the base model of a LoRA adapter. It is empty for other names.
func (p forwarder) BaseOf(name regions.ModelName) regions.ModelName {
	return p.agent.catalog.Load().Adapters[name].Base
}

// withClientName returns req with the model name that the client used. Other regions need that
// name, not the base model's, to route a request for a LoRA adapter.
func withClientName(req regions.Request) regions.Request {
	req.Model = cmp.Or(req.Adapter, req.Model)
	return req
}

// withAdapters adds a status for each LoRA adapter, so that directors and other regions route it
// like any model. The status is the base model's, restricted to the pods that have the adapter. It
// has the base model's PoolID, which tells readers that the two share their pods, and it reports no
// requests of its own. Slots and requests are therefore not counted twice.
func (a *Agent) withAdapters(c *catalog, models []regions.ModelStatus) []regions.ModelStatus {
	bases := regions.Status{Models: models}
	for _, name := range c.names {
		adapter := c.Adapters[name]
		if base := bases.Model(adapter.Base); base != nil && bases.Model(name) == nil && len(models) < wire.MaxModels {
			part := a.pool.Subset(adapter.Base, adapter.Pods)
			models = append(models, regions.ModelStatus{
				Name: name, Fingerprint: part.Fingerprint, Pods: part.Pods, Slots: part.Slots, SlotsSource: part.SlotsSource,
				PoolID: base.PoolID, Wait: base.Wait, TTFT: base.TTFT, Residence: base.Residence,
				Failing: base.Failing, Curve: base.Curve, UsualTTFT: base.UsualTTFT,
			})
		}
	}
	slices.SortFunc(models, func(a, b regions.ModelStatus) int { return cmp.Compare(a.Name, b.Name) })
	return models
}
