package node

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// retirementPoll is how often a director checks which of its name servers are retired.
const retirementPoll = 500 * time.Millisecond

// withoutServers returns a copy of o without the name servers that match, and without their redirectors. If none would
// be left, it returns o.
func (o *Options) withoutServers(match func(dnsserver.NameServer) bool) *Options {
	out := *o
	out.Zone.NS = nil
	var dropped []netip.Addr
	for _, server := range o.Zone.NS {
		if match(server) {
			dropped = append(dropped, server.Addrs...)
		} else {
			out.Zone.NS = append(out.Zone.NS, server)
		}
	}
	if len(out.Zone.NS) == 0 {
		return o
	}
	out.RouteAddrs = withoutDead(o.RouteAddrs, dropped)
	return &out
}

// isRetired reports whether the revocation list retires a name server, and no new director has taken its place.
func (n *Node) isRetired(server dnsserver.NameServer) bool {
	host := server.Name
	if !strings.HasSuffix(host, ".") {
		host += "." + n.opts.Zone.Name
	}
	return n.opts.Gossip.Roots.Retired(host) && !hasDirector(server, n.gossip.Members(), n.gossip.Certificates())
}

// hasDirector reports whether a live director with a verified certificate runs a name server. Membership alone proves
// nothing: a revoked director that still runs appears as alive to one that has just started.
func hasDirector(server dnsserver.NameServer, members []gossip.Member, certs []gossip.MemberCert) bool {
	return slices.ContainsFunc(certs, func(c gossip.MemberCert) bool {
		m := findMember(members, c.Member)
		if m == nil || m.Role != gossip.RoleDirector || m.State != gossip.MemberAlive || c.Expires.IsZero() {
			return false
		}
		_, placed := addrsOfDirector(m.Name, m.Addr.Addr(), []dnsserver.NameServer{server})
		return placed
	})
}

// serveZone applies the zone and routing settings of o, without the retired name servers. It changes nothing if it
// fails. The caller must hold zoneMu.
func (n *Node) serveZone(o *Options) error {
	served := o.withoutServers(n.isRetired)
	if err := n.dns.Reload(n.dnsOptions(served)); err != nil {
		return err
	}
	n.loop.pending.Store(served.settings())
	n.current, n.servedNS = *o, served.Zone.NS
	n.wakePlanner()
	return nil
}

// followRetirements keeps the retired name servers out of the zone until ctx is canceled.
func (n *Node) followRetirements(ctx context.Context) error {
	for {
		if err := n.updateNameServers(); err != nil {
			n.log.Error("failed to remove a retired name server from the zone; remove it from zone.ns", "error", err)
		}
		if !wakeup.Sleep(ctx, retirementPoll) {
			return nil
		}
	}
}

func (n *Node) updateNameServers() error {
	n.zoneMu.Lock()
	defer n.zoneMu.Unlock()
	servers := n.current.withoutServers(n.isRetired).Zone.NS
	if slices.EqualFunc(servers, n.servedNS, func(a, b dnsserver.NameServer) bool { return a.Name == b.Name }) {
		return nil
	}
	n.servedNS = servers // so that a failure is reported once
	n.log.Info("a retirement changed the zone's name servers", "servers", servers)
	return n.serveZone(&n.current)
}
