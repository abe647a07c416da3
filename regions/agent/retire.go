package agent

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
)

// applyRetirements withdraws the models that operators have retired, and restores those whose retirement has ended.
func (a *Agent) applyRetirements(now time.Time) {
	var retired []core.ModelName
	for _, o := range override.Stand(a.gossip.Overrides(), now).Holds {
		if o.Retires() && !a.isRouted(o.Model) {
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
func (a *Agent) isRouted(m core.ModelName) bool {
	short := a.catalog.Load().Described[m].Short // the table lacks a model while it is retired
	table := a.names.table.Load()
	spells := func(name core.ModelName) bool {
		isFreeShortName := short != "" && name == short && table.Resolve(name) == nil
		return isFreeShortName || table.Canonical(name) == m
	}
	return slices.ContainsFunc(a.access.Load().policy.Routes, func(r names.Route) bool {
		isTarget := slices.ContainsFunc(r.Targets, func(t names.Target) bool { return spells(t.Model) && t.Weight > 0 })
		isAliased := isTarget && !spells(r.Name)
		return isAliased || spells(r.Fallback)
	})
}

// withdraw removes the retired models and their adapters from a catalog that is being built.
func (c *catalog) withdraw(retired []core.ModelName) {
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
			if at := slices.IndexFunc(c.Pods[i].Models, func(m core.PodModel) bool { return m.Name == name }); at >= 0 {
				has, c.Pods[i].Models = true, slices.Delete(c.Pods[i].Models, at, at+1)
			}
		}
		if has {
			c.withdrawn = append(c.withdrawn, name)
		}
	}
}
