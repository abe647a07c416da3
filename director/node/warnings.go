package node

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/director/internal/overview"
	"github.com/rhumb-lb/rhumb/director/policy"
	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/spelling"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
)

// unknownRegions returns a warning for each region that the rules of hosts name but that is not in t. Directors
// have no list of regions, so a misspelled name cannot be rejected when the configuration is loaded.
func unknownRegions(hosts []director.Host, t *director.Table) (out []string) {
	for _, h := range hosts {
		for _, rule := range []struct {
			what  string
			named []core.RegionID
		}{{"only list", h.Only}, {"policy", policyRegions(h.Policy)}} {
			for _, id := range slices.Compact(slices.Sorted(slices.Values(rule.named))) {
				if t.Place(id) == nil {
					out = append(out, fmt.Sprintf("the %s of host %q names the region %q, which has not reported to this director; %s",
						rule.what, h.Label, id, unknownRegionRemedy(id, t)))
				}
			}
		}
	}
	return append(out, unknownGeographies(hosts, t)...)
}

func unknownRegionRemedy(id core.RegionID, t *director.Table) string {
	if near := spelling.Nearest(string(id), regionNames(t)); near != "" {
		return "did you mean " + near + "?"
	}
	return "correct the name or start its agents"
}

// policyRegions returns the regions that a policy and its nested policies name. tree may be nil.
func policyRegions(tree *policy.Tree) (out []core.RegionID) {
	if tree == nil {
		return nil
	}
	for _, b := range tree.To {
		if b.Below == nil {
			out = append(out, b.Region)
		}
		out = append(out, policyRegions(b.Below)...)
	}
	return out
}

// hostWarnings returns the warnings about the rules that restrict or order the regions for a model at a host.
func hostWarnings(hosts []director.Host, t *director.Table, label string, m core.ModelName) []string {
	return unknownRegions(slices.DeleteFunc(slices.Clone(hosts), func(h director.Host) bool {
		return h.Label != label && (!h.Speaks || h.Model != m)
	}), t)
}

// warnings returns the problems that do not appear in any region's health state: being cut off, mistakes in the
// zone, agents with different keys or routes, unenforced geographies, failed lookups of endpoint names, and
// certificates that are due for renewal.
func (n *Node) warnings() []adminapi.Finding {
	return slices.Concat(
		overview.CutOff.Warnings(n.cutOffWarnings()),
		overview.ZoneMistake.Warnings(slices.Concat(n.zoneWarnings(), n.rules.Load().problems, *n.directorWarnings.Load())),
		overview.AccessDrift.Warnings(n.accessWarnings()),
		overview.Unenforced.Warnings(unenforcedGeographies(n.gossip.Snapshot(), n.gossip.GrantOf, n.opts.Now())),
		overview.LookupFailing.Warnings(n.addresses.Warnings()),
		overview.CertificateDue.Warnings(n.certificateWarnings()),
	)
}

// directorFindings reports the directors that have failed, and the other name servers whose addresses are all dead.
// The latter include directors that were stopped or revoked, and those that failed before this one started. It skips the
// directors whose certificates have expired: those are cut off, but still answer, and have a warning of their own.
func directorFindings(members []gossip.Member, servers []dnsserver.NameServer, dead []netip.Addr, expired []string, now time.Time) (out []adminapi.Finding) {
	var reported []netip.Addr
	for _, name := range expired {
		addrs, _ := addrsOfDirector(name, netip.Addr{}, servers)
		reported = append(reported, addrs...)
	}
	for _, m := range members {
		if m.Role != gossip.RoleDirector || !m.IsUnresponsive(now) {
			continue
		}
		addrs, _ := addrsOfDirector(m.Name, m.Addr.Addr(), servers)
		reported = append(reported, addrs...)
		if !slices.Contains(expired, m.Name) {
			f := overview.DirectorDown.Finding(adminapi.Warning, "Director "+mark.Name(m.Name)+" does not respond",
				"It is down, or cut off from this director. Resolvers use the other name servers.")
			f.Since = m.Since
			out = append(out, f)
		}
	}
	for _, server := range servers {
		excused := func(a netip.Addr) bool { return !slices.Contains(dead, a) || slices.Contains(reported, a) }
		if len(server.Addrs) > 0 && !slices.ContainsFunc(server.Addrs, excused) {
			out = append(out, overview.DirectorDown.Finding(adminapi.Warning, "This director hears no director of name server "+strings.TrimSuffix(server.Name, "."),
				"That director is down, or cut off from this one. While a name server is down, some lookups wait for it before they try another."))
		}
	}
	return out
}

// unlistedDirectors returns a warning for each live director that this one's zone lacks as a name server. It returns none unless
// the zone names its servers after the directors, because other names cannot be matched.
func unlistedDirectors(self string, members []gossip.Member, servers []dnsserver.NameServer) (out []string) {
	if _, isNamedAlike := addrsOfDirector(self, netip.Addr{}, servers); !isNamedAlike {
		return nil
	}
	for _, m := range members {
		_, isListed := addrsOfDirector(m.Name, m.Addr.Addr(), servers)
		if m.Role == gossip.RoleDirector && m.State == gossip.MemberAlive && !isListed {
			out = append(out, fmt.Sprintf("the zone of %s lacks the director %s, so lookups of that name server fail; "+
				"on a joined machine run `rhumb invite %s` and join again, or else add it to zone.ns", mark.Name(self), mark.Name(m.Name), self))
		}
	}
	return out
}

// zoneWarnings returns the unknown regions in routing rules, the static records that hide models, and the missing name servers.
func (n *Node) zoneWarnings() []string {
	w := n.loop.state.Load()
	if !w.synced {
		return nil
	}
	var unlisted []string
	if len(w.settings.servers) > 0 {
		unlisted = unlistedDirectors(n.opts.Gossip.Name, n.gossip.Members(), w.settings.servers)
	}
	return slices.Concat(unknownRegions(w.inputs.Hosts, w.table), hiddenModels(w.settings.static, w.labels.byLabel), unlisted)
}

// logZoneWarnings logs each mistake in the zone once. Only the planning loop may call it.
func (n *Node) logZoneWarnings(w *routingState) {
	if w.complete { // until then, a region may just not have reported yet
		for _, warning := range replaceWarnings(&n.warned, unknownRegions(w.inputs.Hosts, w.table)) {
			n.log.Warn("routing rule names an unknown region", "warning", warning)
		}
	}
	for _, warning := range replaceWarnings(&n.hidden, hiddenModels(w.settings.static, w.labels.byLabel)) {
		n.log.Warn("static record hides a model", "warning", warning)
	}
}

// replaceWarnings sets known to the current warnings, and returns those that it did not have.
func replaceWarnings(known *[]string, current []string) []string {
	added := slices.DeleteFunc(slices.Clone(current), func(warning string) bool { return slices.Contains(*known, warning) })
	*known = current
	return added
}
