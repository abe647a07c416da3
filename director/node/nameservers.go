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

const (
	// nameServerPoll is how often a director checks which of its name servers have moved or are retired.
	nameServerPoll = 500 * time.Millisecond
	// addressResend is how often it repeats its own address, so that no member forgets the record.
	addressResend = time.Minute
)

// isNamed reports whether a name server has a director's name.
func isNamed(server dnsserver.NameServer, director string) bool {
	label, _, _ := strings.Cut(server.Name, ".")
	return strings.EqualFold(label, director)
}

// address returns what a director with these options announces.
func (o *Options) address() gossip.Address {
	a := gossip.Address{Serial: o.Zone.Serial}
	rest := *o
	rest.Zone.Serial = 0
	rest.Zone.NS = nil
	rest.RouteAddrs = nil
	for _, server := range o.Zone.NS {
		rest.Zone.NS = append(rest.Zone.NS, dnsserver.NameServer{Name: server.Name})
		if isNamed(server, o.Gossip.Name) {
			a.NameServer = server.Addrs
		}
	}
	a.Rest = rest.digest()
	return a
}

// following returns a copy of o in which each director with a newer zone has the addresses that it announces. A director thus
// speaks only for itself. The copy takes a newer serial only if the rest has the same digest, so that other differences still show.
func (o *Options) following(announced map[string]gossip.Address, rest uint64) *Options {
	isNewer := func(a, b uint32) bool { return int32(a-b) > 0 } // serials wrap around (RFC 1982)
	out := *o
	out.Zone.NS = slices.Clone(o.Zone.NS)
	var left, taken []netip.Addr
	for name, a := range announced {
		if !isNewer(a.Serial, o.Zone.Serial) || len(a.NameServer) == 0 || slices.Contains(a.NameServer, netip.Addr{}) {
			continue
		}
		for i, server := range o.Zone.NS {
			if !isNamed(server, name) || len(server.Addrs) == 0 || slices.Equal(server.Addrs, a.NameServer) {
				continue
			}
			out.Zone.NS[i].Addrs = a.NameServer
			if slices.Contains(o.RouteAddrs, server.Addrs[0]) { // its redirector moves with it
				left = append(left, server.Addrs...)
				taken = append(taken, a.NameServer...)
			}
		}
		if a.Rest == rest && isNewer(a.Serial, out.Zone.Serial) {
			out.Zone.Serial = a.Serial
		}
	}
	if len(left) > 0 {
		out.RouteAddrs = append(slices.DeleteFunc(slices.Clone(o.RouteAddrs), func(a netip.Addr) bool { return slices.Contains(left, a) }), taken...)
		slices.SortFunc(out.RouteAddrs, netip.Addr.Compare)
		out.RouteAddrs = slices.Compact(out.RouteAddrs)
	}
	return &out
}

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

// serveZone applies the zone and routing settings of o, with the rules and name servers that the fleet has now. It changes nothing
// if it fails. The caller must hold zoneMu.
func (n *Node) serveZone(o *Options) error {
	inForce, rules := o.withRules(n.stored, n.rules.Load().Listed)
	own := inForce.address()
	served := inForce.following(n.gossip.Addresses(), own.Rest).withoutServers(n.isRetired)
	if err := n.dns.Reload(n.dnsOptions(served)); err != nil {
		return err
	}
	if own.Rest != n.address.Rest {
		n.warnOfMoves(served)
	}
	set := served.withHosts(n.hosts).settings()
	set.awaitsPolicy = n.awaitsPolicy
	n.loop.pending.Store(set)
	n.setRules(rules)
	n.current, n.served = *o, served.Zone
	n.address, n.addressSent = own, time.Time{}
	n.wakePlanner()
	return nil
}

// followNameServers keeps the zone's name servers current until ctx is canceled.
func (n *Node) followNameServers(ctx context.Context) error {
	for {
		if err := n.updateNameServers(); err != nil {
			n.log.Error("failed to follow a name server that has moved or is retired; correct zone.ns", "error", err)
		}
		if !wakeup.Rest(ctx, nameServerPoll) {
			return nil
		}
	}
}

func (n *Node) updateNameServers() error {
	n.zoneMu.Lock()
	defer n.zoneMu.Unlock()
	if now := n.opts.Now(); n.shadow == nil && now.Sub(n.addressSent) >= addressResend {
		n.addressSent = now
		if err := n.gossip.PublishAddress(n.address); err != nil {
			n.log.Warn("failed to announce this director's address", "error", err)
		}
	}
	n.compareDirectors(n.opts.Now())
	zone := n.current.following(n.gossip.Addresses(), n.address.Rest).withoutServers(n.isRetired).Zone
	isSame := func(a, b dnsserver.NameServer) bool { return a.Name == b.Name && slices.Equal(a.Addrs, b.Addrs) }
	if zone.Serial == n.served.Serial && slices.EqualFunc(zone.NS, n.served.NS, isSame) {
		return nil
	}
	n.served = zone // so that a failure is reported once
	n.log.Info("the zone's name servers have changed", "servers", zone.NS, "serial", zone.Serial)
	return n.serveZone(&n.current)
}
