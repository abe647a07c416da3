package agent

import (
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// directorGone is how far a director's list may lag behind the newest before it is dropped. The newest never expires.
const directorGone = 2 * time.Minute

// boundHosts holds the restrictions of host names. While directors disagree, all their restrictions apply.
type boundHosts struct {
	byDirector map[string]hostList // used only by add
	merged     atomic.Pointer[map[string]core.Residency]
}

type hostList struct {
	wire.BoundHosts
	heard time.Time
}

// add replaces a director's list. region and geographies are the agent's own. Calls must not overlap.
func (b *boundHosts) add(director string, list hostList, region core.RegionID, geographies []string) {
	if b.byDirector == nil {
		b.byDirector = map[string]hostList{}
	}
	b.byDirector[director] = list
	newest := slices.MaxFunc(slices.Collect(maps.Values(b.byDirector)), func(x, y hostList) int { return x.heard.Compare(y.heard) })
	maps.DeleteFunc(b.byDirector, func(_ string, l hostList) bool { return newest.heard.Sub(l.heard) > directorGone })
	merged := map[string]core.Residency{}
	for _, name := range slices.Sorted(maps.Keys(b.byDirector)) {
		for host, residency := range b.byDirector[name].Hosts {
			merged[host] = merged[host].And(residency)
		}
	}
	if len(merged) > 0 {
		merged[core.UnlistedHost] = confinement(merged, region, geographies)
	}
	b.merged.Store(&merged)
}

// confinement returns the restriction on an unlisted host name in a region. It meets the restriction of every name that may
// lead to that region, because the host may be an alias of any of them.
func confinement(hosts map[string]core.Residency, region core.RegionID, geographies []string) (all core.Residency) {
	for _, residency := range slices.Compact(slices.Sorted(maps.Values(hosts))) {
		if residency.Allows(region, geographies) {
			all = all.And(residency)
		}
	}
	return all
}

// get implements gateway.Options.BoundHosts.
func (b *boundHosts) get() (hosts map[string]core.Residency, known bool) {
	if merged := b.merged.Load(); merged != nil {
		return *merged, true
	}
	return nil, false
}

// handleBoundHosts applies a record if it is a director's list of bound host names.
func (a *Agent) handleBoundHosts(r gossip.Received) {
	if r.Body.GetKey() != wire.BoundHostsKey || r.From.Role != fleet.RoleDirector {
		return
	}
	hosts, err := wire.DecodeBoundHosts(r.Body.GetPayload())
	if err != nil {
		a.log.Warn("ignored a director's record", "from", r.Body.GetOrigin(), "error", err)
		return
	}
	a.boundHosts.add(r.Body.GetOrigin(), hostList{hosts, r.Heard}, a.opts.Region, a.geographies(a.opts.Region))
}

// geographies returns a region's labels. The caller must not modify them.
func (a *Agent) geographies(id core.RegionID) []string {
	if a.gossip == nil {
		return nil
	}
	if id == a.opts.Region {
		return a.gossip.Identity().Cert.Grant.Geographies
	}
	if peer := a.gossip.Snapshot().Region(id); peer != nil {
		return peer.Geographies
	}
	return nil
}
