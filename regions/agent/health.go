package agent

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
	"github.com/rhumb-lb/rhumb/internal/routing/evict"
	"github.com/rhumb-lb/rhumb/regions/placement/spill"
)

// condition is how well this region serves a model. The values are ordered, best first.
type condition uint8

const (
	serving condition = iota
	silent
	failing
	podless
	draining
)

func (c condition) String() string {
	return [...]string{serving: "serving", silent: "silent", failing: "failing", podless: "no-pods", draining: "draining"}[c]
}

func conditionOf(m *core.ModelStatus, drained bool) condition {
	switch {
	case drained:
		return draining
	case m.Pods.Taking() == 0:
		return podless
	default:
		return serviceOf(m)
	}
}

// serviceOf returns how well the pods in rotation serve a model.
func serviceOf(m *core.ModelStatus) condition {
	switch m.Failing {
	case core.Whole:
		return failing
	case evict.SilentShare:
		return silent
	default:
		return serving
	}
}

// planDelay is how long it takes until spillover targets reflect what happens in a region now.
const planDelay = core.StatusEvery + director.SpillEvery

// regionHealth is what the health URL reports on. It is immutable.
type regionHealth struct {
	models       []core.ModelStatus
	adapters     adapterStatuses
	failingSince map[core.ModelName]time.Time
}

// next returns the state after a new status.
func (h *regionHealth) next(now time.Time, models []core.ModelStatus, adapters *adapterStatuses) *regionHealth {
	next := &regionHealth{models, *adapters, map[core.ModelName]time.Time{}}
	for i := range models {
		if m := &models[i]; serviceOf(m) != serving {
			next.failingSince[m.Name] = cmp.Or(h.failingSince[m.Name], now)
		}
	}
	return next
}

// only returns the state of one model, which has no pods if the region does not list it.
func (h *regionHealth) only(name core.ModelName) (_ *regionHealth, listed bool) {
	m, since := roster.FindEntry(h.models, name), h.failingSince[name]
	if adapter, base := h.adapters.find(name); m == nil && adapter != nil {
		m, since = adapter, h.failingSince[base]
	}
	one := cmp.Or(m, &core.ModelStatus{Name: name})
	return &regionHealth{models: []core.ModelStatus{*one}, failingSince: map[core.ModelName]time.Time{name: since}}, m != nil
}

// judge returns the best condition among the models, and whether a global balancer should send their clients here.
// fleet is nil for a standalone agent.
//
// A region in trouble fails the check only if the plan names a better region, so the best region always passes. The
// exception is an agent without pods that is cut off from the fleet, because it can serve nothing in any way.
func (h *regionHealth) judge(now time.Time, drained bool, within core.Residency, fleet *spill.Spiller) (best condition, passes bool) {
	if len(h.models) == 0 {
		return podless, false
	}
	best, anyPod := draining, false
	for i := range h.models {
		best, anyPod = min(best, conditionOf(&h.models[i], drained)), anyPod || h.models[i].Pods.Taking() > 0
	}
	switch {
	case best == serving, best == silent && fleet == nil:
		return best, true
	case fleet == nil, !anyPod && fleet.Alone(now):
		return best, false
	}
	return best, !slices.ContainsFunc(h.models, func(m core.ModelStatus) bool {
		req := core.Query{Request: core.Request{Model: m.Name, Residency: within}}
		switch {
		case conditionOf(&m, drained) != best:
			return false
		case best <= failing: // only directors learn promptly whether the other regions fail too
			return fleet.Offered(now, h.failingSince[m.Name].Add(planDelay), req)
		default:
			return fleet.Replaced(now, req)
		}
	})
}

// checkHealth implements gateway.Options.Health.
func (a *Agent) checkHealth(name core.ModelName, within core.Residency) (state string, passes bool) {
	if a.gossip != nil && a.access.Load().configuredKeys != nil && a.checkChanges() != nil {
		return "no-keys", false
	}
	h := a.health.Load()
	if name != "" {
		var listed bool
		if h, listed = h.only(name); !listed && !a.routedNames().Has(name) {
			return "", false
		}
	}
	best, passes := h.judge(a.opts.Now(), a.drains(), within, a.spill)
	return best.String(), passes
}
