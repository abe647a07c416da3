package gateway

import (
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
)

// This file chooses a route's target by which targets are up: when a request arrives, and again while it waits.

// choice is the target that a route gives a request.
type choice struct {
	route  *names.Route
	target names.Target
	// passed is the target that the weights alone give, if that is down and another takes its place.
	passed names.Target
}

// choose returns a request's target. Those that are down have no weight, unless all are. The hash then spreads their share
// over the others, and moves no other request.
func (g *Gateway) choose(inbound *requestState, route *names.Route, allows names.Allows) (choice, bool) {
	among := func(r *names.Route) (names.Target, bool) {
		if inbound.routing.looksUp {
			return r.Heaviest(allows)
		}
		return r.Choose(allows, inbound.routing.hash)
	}
	first, ok := among(route)
	if !ok || len(route.Targets) == 1 || g.isUp(inbound, first) {
		return choice{route: route, target: first}, ok
	}
	if other, ok := among(route.Only(func(t names.Target) bool { return g.isUp(inbound, t) && g.canCharge(inbound, t.Model) })); ok {
		return choice{route, other, first}, true
	}
	if other, ok := among(route.Only(func(t names.Target) bool { return !g.isOutOfReach(inbound, t.Model) })); ok {
		first = other // its pods may return
	}
	return choice{route: route, target: first}, true
}

// isUp reports whether a pod, busy or not, or one of the key's providers has a target for the request.
func (g *Gateway) isUp(inbound *requestState, t names.Target) bool {
	if !g.isOutOfReach(inbound, t.Model) && !g.forwarder.IsDown(g.needsOf(inbound, t)) {
		return true
	}
	isTarget := func(name core.ModelName) bool { return inbound.names.Canonical(name) == t.Model }
	return inbound.routing.mayBeHosted &&
		slices.ContainsFunc(g.opts.Providers.Models(inbound.key.Providers, g.spillResidency(inbound), inbound.route.embeds()), isTarget)
}

// needsOf returns the part of a request for a target that decides which pods and regions may serve it.
func (g *Gateway) needsOf(inbound *requestState, t names.Target) core.Query {
	return core.Query{Request: core.Request{
		Model: t.Model, Version: inbound.versionAt(t), Frontend: inbound.route.frontend, Engine: inbound.route.engine,
		Key: keyLabel(inbound.key), Team: g.tariffOf(inbound).team(), AllowedRegions: inbound.key.Bound(), Residency: g.spillResidency(inbound),
	}}
}

// canCharge reports whether a request's budgets, if it has any, could pay for a model.
func (g *Gateway) canCharge(inbound *requestState, model core.ModelName) bool {
	t := g.tariffOf(inbound)
	if payer := t.payer(inbound.user); !payer.HasBudget() {
		return true
	}
	_, _, priced := g.quoteModel(inbound, t, model)
	return priced && g.affords(inbound, "", model)
}

// countPassed records that a request does not go to a target because that is down.
func (g *Gateway) countPassed(inbound *requestState, c choice) {
	if c.passed.Model != "" && !inbound.routing.looksUp && !g.isOutOfReach(inbound, c.passed.Model) {
		g.metrics.fallbacks.WithLabelValues(string(c.route.Name)).Inc()
		g.forwarder.ShowDemand(g.needsOf(inbound, c.passed))
	}
}

// chooseAgain returns a request's target under the present routes, if it should leave the given one for that. It may be
// called from any goroutine.
func (g *Gateway) chooseAgain(inbound *requestState, from names.Target) (choice, bool) {
	policy := g.policy.Load()
	table := g.namesUnder(policy)
	rights := rightsNow(policy, inbound, table)
	route := rights.Route(inbound.asked)
	if route == nil { // it has been removed
		route = &names.Route{Name: inbound.asked, Targets: []names.Target{{Model: table.Canonical(inbound.asked), Weight: 1}}}
	}
	if route = inbound.usablePart(route, table); route == nil {
		return choice{}, false
	}
	c, ok := g.choose(inbound, route, rights.Via(route))
	if !ok || c.target.Same(from) || !g.canCharge(inbound, c.target.Model) {
		return c, false
	}
	if g.isUp(inbound, c.target) {
		return c, true
	}
	hasWeight := slices.ContainsFunc(route.Targets, func(t names.Target) bool { return t.Same(from) && t.Weight > 0 })
	return c, !hasWeight && !g.isUp(inbound, from) // it had better wait for the target that the operator wants
}

// rightsNow returns what a request's key could use on arrival, and still can.
func rightsNow(policy *accessPolicy, inbound *requestState, table *names.Table) names.Rights {
	if inbound.permit.key == nil {
		return rightsOf(inbound.key, table)
	}
	latest := inbound.permit.keyUnder(policy)
	return table.RightsOf(func(name core.ModelName) bool {
		return latest != nil && latest.Allows(name) && inbound.key.Allows(name)
	})
}
