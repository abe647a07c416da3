package gateway

import (
	"maps"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/metricseries"
	"github.com/rhumb-lb/rhumb/regions/engines/provider"
)

// trackSubjects tells the sweeper which models and keys exist, for the metrics of all components.
func (g *Gateway) trackSubjects(sweeper *metricseries.Sweeper) {
	m := g.metrics
	sweeper.Define(metricseries.ModelLabel, g.modelExists)
	sweeper.Define(metricseries.KeyLabel, g.keyExists)
	sweeper.Track(m.requests, m.duration, m.calls, m.declined, m.fallbacks, m.tokens)
	sweeper.OnEnd(g.forget)
}

// modelExists reports whether a label names a route, or a model of any region or provider, with or without pods.
func (g *Gateway) modelExists(label string) bool {
	name := core.ModelName(label)
	table := g.namesUnder(g.policy.Load())
	isHosted := g.opts.Providers != nil && provider.Lists(g.opts.Providers, name)
	return label == otherModel || isHosted || table.Resolve(name) != nil || table.Routes()[name] != nil
}

// keyExists reports whether a label names a key that is neither revoked nor expired, or the tokens of a trusted issuer.
func (g *Gateway) keyExists(label string) bool {
	policy := g.policy.Load()
	if label == otherKey || policy.tokens.Named(label) != nil {
		return true
	}
	if policy.keys == nil {
		return false
	}
	key := policy.keys.Named(label)
	return key != nil && !key.Expired(g.opts.Now())
}

// forget frees what the gateway keeps for removed models and keys.
func (g *Gateway) forget(ended metricseries.Ended) {
	m := g.metrics
	g.paces.Forget(ended.Model)
	m.ended.Forget(func(l endLabels) bool { return ended.Key(l.key) || ended.Model(core.ModelName(l.model)) })
	m.counts.Forget(func(l tokenLabels) bool { return ended.Key(l.key) || ended.Model(core.ModelName(l.model)) })
	// A key whose series have all ended with their models never ends itself.
	counted := map[string]bool{}
	for _, l := range m.counts.Keys() {
		counted[l.key] = true
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.tokenKeys, func(key string, _ bool) bool { return !counted[key] })
}
