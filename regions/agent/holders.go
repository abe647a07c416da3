package agent

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
	"github.com/rhumb-lb/rhumb/regions/placement/spill"
)

// This file answers the proxy's questions about where a request can be served.

func (a *Agent) holdersOf(req *core.Query) names.Holders {
	return a.names.table.Load().Holders(&req.Request, a.scopeOf(&req.Request))
}

// scopeOf returns the regions that a request's restrictions allow.
func (a *Agent) scopeOf(req *core.Request) names.Scope {
	return names.NewScope(req.AllowedRegions, req.Residency, a.geographies)
}

// Knows implements place.Spiller. Directors may hear of a model before this agent does, and remember it when it restarts.
func (s spillover) Knows(m core.ModelName) bool {
	a, table := s.agent, s.agent.names.table.Load()
	if table.Model(m) != nil {
		return true
	}
	if !s.Spiller.Knows(m) || table.WasRemoved(m) {
		return false
	}
	return a.routedNames().Routes()[m] == nil // routes have plans too
}

// IsElsewhere implements place.Directory.
func (s spillover) IsElsewhere(req *core.Query) bool {
	home := s.agent.opts.Region
	holders := s.agent.holdersOf(req)
	onlyOthers := !holders.IsAble(home) && holders.AnyAble()
	return onlyOthers || slices.Contains(req.ExcludedRegions, home)
}

// NoLarger implements place.Directory.
func (s spillover) NoLarger(now time.Time, req *core.Query, at core.RegionID) (smaller []core.RegionID) {
	a := s.agent
	larger := a.names.table.Load().Larger(&req.Request, a.scopeOf(&req.Request), cmp.Or(at, a.opts.Region))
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

// HasOtherHolder implements place.Directory.
func (s spillover) HasOtherHolder(now time.Time, req core.Query, than core.RegionID) bool {
	req.ExcludedRegions = append(slices.Clip(req.ExcludedRegions), than)
	return s.anyServes(now, &req, s.agent.holdersOf(&req).Regions())
}

// anyServes reports whether one of the regions has pods for a request, and has not been ruled out.
func (s spillover) anyServes(now time.Time, req *core.Query, among []core.RegionID) bool {
	fleet := s.agent.gossip
	return slices.ContainsFunc(among, func(region core.RegionID) bool {
		peer := fleet.Snapshot().Region(region)
		if !spill.MayBeUp(peer, now) || slices.Contains(req.ExcludedRegions, region) {
			return false
		}
		hasPods := roster.HasPods(fleet.Followers(), peer, cmp.Or(req.Adapter, req.Model))
		return hasPods || req.NoSlot // which does not wait, and may find a pod that has just started
	})
}
