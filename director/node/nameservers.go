package node

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/internal/wakeup"
)

// retirementPoll is how often a director checks which of its name servers are retired.
const retirementPoll = 500 * time.Millisecond

// withoutRetiredServers returns a copy of o without the retired name servers and their redirectors. A name server that a
// live director runs stays, so that a new director can have a retired one's name. So do all, if none would be left.
func (o *Options) withoutRetiredServers(isRetired func(host string) bool, members []gossip.Member) *Options {
	var dropped []netip.Addr
	out := *o
	out.Zone.NS = slices.DeleteFunc(slices.Clone(o.Zone.NS), func(server dnsserver.NameServer) bool {
		runsIt := func(m gossip.Member) bool {
			_, placed := addrsOfDirector(m.Name, m.Addr.Addr(), []dnsserver.NameServer{server})
			return placed && m.Role == gossip.RoleDirector && m.State == gossip.MemberAlive
		}
		if !isRetired(nameServerHost(server, o.Zone.Name)) || slices.ContainsFunc(members, runsIt) {
			return false
		}
		dropped = append(dropped, server.Addrs...)
		return true
	})
	if len(out.Zone.NS) == 0 {
		return o
	}
	out.RouteAddrs = withoutDead(o.RouteAddrs, dropped)
	return &out
}

// nameServerHost returns a name server's full host name.
func nameServerHost(server dnsserver.NameServer, zone string) string {
	if strings.HasSuffix(server.Name, ".") {
		return server.Name
	}
	return server.Name + "." + zone
}

// serveZone applies the zone and routing settings of o, without the retired name servers. It changes nothing if it
// fails. The caller must hold zoneMu.
func (n *Node) serveZone(o *Options) error {
	served := o.withoutRetiredServers(n.opts.Gossip.Roots.Retired, n.gossip.Members())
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
	servers := n.current.withoutRetiredServers(n.opts.Gossip.Roots.Retired, n.gossip.Members()).Zone.NS
	if slices.EqualFunc(servers, n.servedNS, func(a, b dnsserver.NameServer) bool { return a.Name == b.Name }) {
		return nil
	}
	n.servedNS = servers // so that a failure is reported once
	n.log.Info("a retirement changed the zone's name servers", "servers", servers)
	return n.serveZone(&n.current)
}
