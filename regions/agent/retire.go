package agent

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/roster"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/gateway/modelroute"
	"github.com/rhumb-lb/rhumb/regions/override"
)

// applyRetirements withdraws the models that operators have retired, and restores those whose retirement has ended.
func (a *Agent) applyRetirements(now time.Time) {
	var retired []regions.ModelName
	for _, o := range override.Stand(a.gossip.Overrides(), now).Holds {
		if o.Retires() && !isRouted(o.Model, a.access.Load().routes(nil)) {
			retired = append(retired, o.Model)
		}
	}
	if slices.Equal(retired, a.retired) { // only this goroutine writes a.retired
		return
	}
	a.log.Info("retired models changed", "models", retired)
	a.podsMu.Lock()
	defer a.podsMu.Unlock()
	a.retired = retired
	a.applyLocked(a.catalog.Load().configured)
}

// isRouted reports whether a route sends requests to a model. Withdrawing the model would fail the route's clients.
func isRouted(m regions.ModelName, routes []modelroute.Route) bool {
	return slices.ContainsFunc(routes, func(r modelroute.Route) bool {
		return r.Fallback == m || r.Name != m && slices.ContainsFunc(r.Targets, func(t modelroute.Target) bool { return t.Model == m && t.Weight > 0 })
	})
}

// withdraw removes the retired models and their adapters from a catalog that is being built.
func (c *catalog) withdraw(retired []regions.ModelName) {
	c.retired = retired
	for _, name := range retired {
		_, has := c.settings[name]
		delete(c.settings, name)
		for adapter, of := range c.Adapters {
			if adapter == name || of.Base == name {
				has = true
				delete(c.Adapters, adapter)
			}
		}
		for i := range c.Pods {
			if at := slices.IndexFunc(c.Pods[i].Models, func(m regions.PodModel) bool { return m.Name == name }); at >= 0 {
				has, c.Pods[i].Models = true, slices.Delete(c.Pods[i].Models, at, at+1)
			}
		}
		if has {
			c.withdrawn = append(c.withdrawn, name)
		}
	}
}

// Knows implements place.Spiller. It knows no retired model and none of its adapters, so that requests for them fail at
// once and do not queue.
func (s spillover) Knows(m regions.ModelName) bool {
	retired := s.agent.catalog.Load().retired
	return !slices.Contains(retired, m) && !roster.IsAdapterOf(s.agent.gossip.Followers(), m, retired) && s.Spiller.Knows(m)
}
