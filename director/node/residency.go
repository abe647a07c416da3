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
	"github.com/rhumb-lb/rhumb/internal/core"
)

// unboundEvery is the interval at which a director repeats that no name is bound, in a fleet without restrictions.
// Agents would otherwise keep a restriction that was removed while the director was down.
const unboundEvery = 30 * time.Second

// listedBytes bounds the learned names in a director's list, which goes to every agent each second. It holds about 400.
// Gateways confine the requests for a name that does not fit.
const listedBytes = 16 << 10

func (w *routingState) hasBoundNames() bool {
	return slices.ContainsFunc(w.inputs.Hosts, func(h director.Host) bool { return h.IsBound() })
}

// boundHosts returns the restriction of each routed name and its CNAMEs, or nothing if no name is bound. The names of regions
// are left out, because SRV records, redirects and proxies lead there from any name.
func (w *routingState) boundHosts(zone string) wire.BoundHosts {
	if !w.hasBoundNames() {
		return wire.BoundHosts{}
	}
	fullName := func(label string) string { return strings.TrimPrefix(label+"."+zone, apexLabel+".") }
	hosts := map[string]core.Residency{zone: ""}
	for _, h := range w.inputs.Hosts {
		hosts[fullName(h.Label)] = h.Residency(w.inputs.Hosts, h.Model)
	}
	for _, h := range w.settings.hosts {
		residency := hosts[fullName(h.Label)]
		for _, host := range append([]string{fullName(h.Label)}, h.CNAMEs...) {
			hosts[host] = hosts[host].And(residency)
		}
	}
	var planned, followers []string
	for _, learnt := range w.labels.learnt {
		_, isPlanned := w.names[learnt.Label]
		switch {
		case w.settings.static[learnt.Label] != "": // the record may be a CNAME of a bound name
		case isPlanned:
			planned = append(planned, learnt.Label)
		default:
			followers = append(followers, learnt.Label)
		}
	}
	room := listedBytes
	for _, label := range slices.Concat(planned, followers) {
		host := fullName(label)
		if room -= len(host); room < 0 {
			break
		}
		if _, isConfigured := hosts[host]; !isConfigured {
			hosts[host] = ""
		}
	}
	return wire.BoundHosts{Hosts: hosts}
}

// publishBoundHosts tells all agents the restrictions of host names, if that is due. It returns the time of
// the latest publication, which was last before.
func (n *Node) publishBoundHosts(w *routingState, last time.Time) time.Time {
	now := n.opts.Now()
	inUse := w.hasBoundNames() || slices.ContainsFunc(w.table.Regions, func(p director.Place) bool { return p.Restricted })
	if w.settings.awaitsPolicy || !inUse && now.Sub(last) < unboundEvery {
		return last
	}
	hosts := w.boundHosts(strings.TrimSuffix(canonical(n.opts.Zone.Name), "."))
	err := n.gossip.Publish(gossip.Record{
		Kind: wire.Kind_RECORD, Key: wire.BoundHostsKey, Payload: wire.EncodeBoundHosts(hosts), Audience: gossip.Audience{Role: gossip.RoleAgent},
	})
	if err != nil {
		n.log.Error("failed to send the restrictions of host names", "error", err)
	}
	return now
}

// unknownGeographies returns a warning for each geography of a host that no region in t has.
func unknownGeographies(hosts []director.Host, t *director.Table) (out []string) {
	for _, h := range hosts {
		for _, label := range h.Geographies {
			if !slices.ContainsFunc(t.Regions, func(p director.Place) bool { return slices.Contains(p.Geographies, label) }) {
				out = append(out, fmt.Sprintf("host %q names the geography %q, which no region has reported; "+
					"correct the name, or issue certificates with `rhumb keygen region --geography %[2]s`", h.Label, label))
			}
		}
	}
	return out
}

// unenforcedGeographies returns a warning for each live agent that does not report the geographies of its certificate.
func unenforcedGeographies(s core.Snapshot, grantOf func(core.AgentID) *fleet.Grant, now time.Time) (out []string) {
	for _, r := range s.Reports {
		agent, region := r.Status.Agent, r.Status.Region
		if g := grantOf(agent); g != nil && len(g.Geographies) > 0 && len(r.Status.Geographies) == 0 && slices.Contains(s.Agents(region, now), agent) {
			out = append(out, fmt.Sprintf("agent %s does not enforce geographies, so region %s gets no request that is bound to %s; upgrade the agent",
				agent, region, core.InAnyOf(g.Geographies)))
		}
	}
	return out
}
