package agent

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
	"github.com/rhumb-lb/rhumb/internal/status/backends"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
)

// statusFinder returns the status of one of the region's models or adapters, or nil.
type statusFinder func(core.ModelName) *core.ModelStatus

// downTest reports whether no region has a pod for a model.
type downTest func(core.ModelName) bool

// withAliases adds a status for each route and spelling, so that directors give it a DNS name and redirect its requests.
// As for a LoRA adapter, the status describes the pods of another model and reports no requests of its own.
// If a route is named after a model, the model keeps its own status while it has pods or is the main target.
func withAliases(table *names.Table, own *listing.Listing, models []core.ModelStatus, adapters *adapterStatuses, isDown downTest) []core.ModelStatus {
	find := func(name core.ModelName) *core.ModelStatus {
		adapter, _ := adapters.find(name)
		return cmp.Or(roster.FindEntry(models, name), adapter)
	}
	targets := aliasTargets(table, own, find, isDown)
	if len(targets) == 0 {
		return models
	}
	out := slices.Clone(models)
	for name, base := range targets {
		namesake := find(name)
		served := namesake != nil && namesake.Pods.Taking() > 0
		if base == nil || base.Name == name || served {
			continue
		}
		status := core.ModelStatus{
			Name: name, Fingerprint: base.Fingerprint, Pods: base.Pods, Slots: base.Slots, SlotsSource: base.SlotsSource,
			PoolID: base.PoolID, Wait: base.Wait, TTFT: base.TTFT, Residence: base.Residence,
			Failing: base.Failing, Speed: base.Speed, StartSpeed: base.StartSpeed, AliasOf: base.Name,
			CanForward: base.CanForward, StickyShare: base.StickyShare, Conversing: base.Conversing,
		}
		if route := table.Routes()[name]; route != nil && route.Name == name {
			status.Host = route.Host
		}
		if namesake != nil {
			status.Host = namesake.Host
		}
		if replaced := roster.FindEntry(out[:len(models)], name); replaced != nil {
			*replaced = status
		} else {
			out = append(out, status)
		}
	}
	roster.SortEntries(out)
	return out
}

// aliasTargets returns the status that each route and spelling stands for, which is nil if the region has none.
func aliasTargets(table *names.Table, own *listing.Listing, find statusFinder, isDown downTest) map[core.ModelName]*core.ModelStatus {
	targets := map[core.ModelName]*core.ModelStatus{}
	for i := range own.Models {
		if m := &own.Models[i]; m.Short != "" && table.Canonical(m.Short) == m.Name {
			targets[m.Short] = find(m.Name)
		}
	}
	for name, route := range table.Routes() {
		targets[name] = cmp.Or(mainTarget(table, route, find, isDown), targets[name])
	}
	return targets
}

// mainTarget returns the status of the target with the highest weight, or nil if the region lists no target.
// The fallback counts only if no region does, so that directors prefer those that can serve the route without it.
// As for requests, a target that is down counts only if all are.
func mainTarget(table *names.Table, r *names.Route, find statusFinder, isDown downTest) *core.ModelStatus {
	if !slices.ContainsFunc(r.Targets, func(t names.Target) bool { return table.Model(t.Model) != nil }) {
		return find(r.Fallback)
	}
	best := heaviestListed(r, find)
	if best == nil || best.Pods.Taking() > 0 || len(r.Targets) == 1 {
		return best
	}
	return cmp.Or(heaviestListed(r.Only(func(t names.Target) bool { return !isDown(t.Model) }), find), best)
}

func heaviestListed(r *names.Route, find statusFinder) (best *core.ModelStatus) {
	weight := 0
	for _, t := range r.Targets {
		if m := find(t.Model); m != nil && t.Weight > weight {
			best, weight = m, t.Weight
		}
	}
	return best
}

// namesSettle is how long a new agent may take to learn the models of its pods and of other regions.
const namesSettle = 30 * time.Second

// reportDanglingRoutes records the routes that lead to no model as this agent's problem.
func (a *Agent) reportDanglingRoutes(now time.Time) {
	var dangling []core.ModelName
	table := a.names.table.Load()
	isMissing := func(model core.ModelName) bool {
		isHosted := func(b backends.Backend) bool { return b.Model == string(model) }
		return model != "" && !table.Has(model) && !slices.ContainsFunc(a.providers.Backends(), isHosted)
	}
	for _, r := range a.access.Load().policy.Routes {
		for _, t := range append(slices.Clip(r.Targets), names.Target{Model: r.Fallback, Weight: 1}) {
			if t.Weight > 0 && isMissing(t.Model) {
				dangling = append(dangling, t.Model+" of the route "+r.Name)
			}
		}
	}
	var err error
	if len(dangling) > 0 && now.Sub(a.created) >= namesSettle {
		err = fmt.Errorf("no pod or provider has the model %s", roster.Summary(dangling))
	}
	diagnostics.Set(a.log, "route targets", diagnostics.Problem{
		Kind: diagnostics.Other, Title: "A route leads to an unknown model", Remedy: "Start the model, or change the route with `rhumb routes set` or in agent.routes.",
	}, err)
}
