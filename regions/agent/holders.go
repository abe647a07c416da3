package agent

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/names"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/internal/spilling"
)

// This file answers the proxy's questions about where a request can be served.

// holders implements spill.Options.Holders.
func (a *Agent) holders(req *regions.Request, scope names.Scope) (able, unable []regions.ID) {
	return a.names.table.Load().Holders(req, scope)
}

// scopeOf returns the regions that a request's restrictions allow.
func (a *Agent) scopeOf(req *regions.Request) names.Scope {
	return func(region regions.ID) bool {
		isListed := len(req.Only) == 0 || slices.Contains(req.Only, region)
		return isListed && req.Residency.Allows(a.geographies(region))
	}
}

// Knows implements place.Spiller. Directors may hear of a model before this agent does, and remember it when it restarts.
func (s spillover) Knows(m regions.ModelName) bool {
	a, table := s.agent, s.agent.names.table.Load()
	if table.Model(m) != nil {
		return true
	}
	if !s.Spiller.Knows(m) || table.WasRemoved(m) {
		return false
	}
	return a.routedNames().Routes()[m] == nil // routes have plans too
}

// IsElsewhere reports whether only other regions have the API, the version, the context or the state that a request needs.
func (s spillover) IsElsewhere(req *regions.Request) bool {
	home := s.agent.opts.Region
	able, _ := s.agent.holders(req, s.agent.scopeOf(req))
	onlyOthers := len(able) > 0 && !slices.Contains(able, home)
	return onlyOthers || slices.Contains(req.Not, home)
}

// NoLarger returns the regions that cannot hold a request which was too long for the region at. It returns nil unless
// some other could serve the request. This region is named by "".
func (s spillover) NoLarger(now time.Time, req *regions.Request, at regions.ID) (smaller []regions.ID) {
	a := s.agent
	larger := a.names.table.Load().Larger(req, a.scopeOf(req), cmp.Or(at, a.opts.Region))
	if !s.anyServes(now, req, larger) {
		return nil
	}
	for _, r := range a.gossip.Snapshot().Regions() {
		if !slices.Contains(larger, r.ID) {
			smaller = append(smaller, r.ID)
		}
	}
	return smaller
}

// Searched is like NoLarger for a request whose stored response is not in the region at.
func (s spillover) Searched(now time.Time, req *regions.Request, at regions.ID) []regions.ID {
	at = cmp.Or(at, s.agent.opts.Region)
	able, _ := s.agent.holders(req, s.agent.scopeOf(req))
	others := slices.DeleteFunc(able, func(region regions.ID) bool { return region == at })
	if !s.anyServes(now, req, others) {
		return nil
	}
	return []regions.ID{at}
}

// anyServes reports whether one of the regions has pods for a request, and has not been ruled out.
func (s spillover) anyServes(now time.Time, req *regions.Request, among []regions.ID) bool {
	fleet := s.agent.gossip
	return slices.ContainsFunc(among, func(region regions.ID) bool {
		peer := fleet.Snapshot().Region(region)
		if !spilling.MayBeUp(peer, now) || slices.Contains(req.Not, region) {
			return false
		}
		m := fleet.Followers().Entry(region, peer.Models, cmp.Or(req.Adapter, req.Model))
		hasPods := m != nil && m.Pods.Taking() > 0
		return hasPods || req.Aside // which does not wait, and may find a pod that has just started
	})
}
