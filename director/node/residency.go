package node

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/regions"
)

// unboundEvery is the interval at which a director repeats that no name is bound, in a fleet without restrictions.
// Agents would otherwise keep a restriction that was removed while the director was down.
const unboundEvery = 30 * time.Second

// publishBoundHosts tells all agents which host names are bound to geographies, if that is due. It returns the time of
// the latest publication, which was last before.
func (n *Node) publishBoundHosts(w *routingState, last time.Time) time.Time {
	now, zone := n.opts.Now(), strings.TrimSuffix(canonical(n.opts.Zone.Name), ".")
	hosts := map[string]regions.Residency{}
	for _, h := range w.inputs.Hosts {
		if residency := h.Residency(w.inputs.Hosts, h.Model); residency != "" {
			hosts[strings.TrimPrefix(h.Label+"."+zone, apexLabel+".")] = residency
		}
	}
	inUse := len(hosts) > 0 || slices.ContainsFunc(w.table.Regions, func(p director.Place) bool { return p.Restricted })
	if !inUse && now.Sub(last) < unboundEvery {
		return last
	}
	err := n.gossip.Publish(gossip.Record{
		Kind: wire.Kind_RECORD, Key: wire.BoundHostsKey, Payload: wire.EncodeBoundHosts(hosts), Audience: gossip.Audience{Role: gossip.RoleAgent},
	})
	if err != nil {
		n.log.Error("failed to send the geographies of host names", "error", err)
	}
	return now
}

// unknownGeographies returns a warning for each geography of a host that no region in t has.
func unknownGeographies(hosts []Host, t *director.Table) (out []string) {
	for _, h := range hosts {
		for _, label := range h.Geographies {
			if !slices.ContainsFunc(t.Regions, func(p director.Place) bool { return slices.Contains(p.Geographies, label) }) {
				out = append(out, fmt.Sprintf("host %q names the geography %q, which no region has reported; "+
					"correct the name, or issue certificates with rhumb keygen region --geography %[2]s", h.Label, label))
			}
		}
	}
	return out
}

// unenforcedGeographies returns a warning for each live agent that does not report the geographies of its certificate.
func unenforcedGeographies(s regions.Snapshot, grantOf func(regions.AgentID) *fleet.Grant, now time.Time) (out []string) {
	for _, r := range s.Reports {
		agent, region := r.Status.Agent, r.Status.Region
		if g := grantOf(agent); g != nil && len(g.Geographies) > 0 && len(r.Status.Geographies) == 0 && slices.Contains(s.Agents(region, now), agent) {
			out = append(out, fmt.Sprintf("agent %s does not enforce geographies, so region %s gets no request that is bound to %s; upgrade the agent",
				agent, region, regions.InAnyOf(g.Geographies)))
		}
	}
	return out
}
