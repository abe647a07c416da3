package main

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
)

// nameServerTimeout is how long a name server has to list the zone's name servers.
const nameServerTimeout = 2 * time.Second

// directorRetirement is one run of rhumb retire director.
type directorRetirement struct {
	retirement
	apply   string
	dnsPort uint16
}

func newRetireDirector() *cobra.Command {
	var r directorRetirement
	cmd := r.command("director", "Remove a director from the zone and revoke its certificates",
		`Remove a director from the directory of rhumb init, end its invitations and revoke
its certificates. The other directors then drop its name server from the zone,
without a restart. The command asks each of them by DNS, and fails unless all
have done so. It lists the secrets that the director still holds.

Remove its NS record from the parent zone first. Connect to another director.
Needs the fleet's key, and is safe to rerun.`, r.retireDirector)
	cmd.Example = "  rhumb retire director ns3"
	r.addRevocationFlags(cmd)
	cmd.Flags().StringVar(&r.apply, "apply", "", "shell `command` to run before the revocation, such as one that updates the parent zone")
	cmd.Flags().DurationVar(&r.wait, "wait", 0, "maximum `time` to wait until no director lists it; at least 10s are allowed")
	cmd.Flags().Uint16Var(&r.dnsPort, "dns-port", 53, "DNS `port` of the directors")
	return cmd
}

func (r *directorRetirement) retireDirector(name string) error {
	if r.seen.Director == name {
		return badInput{fmt.Errorf("this is the admin API of %s itself; choose a director that stays with --admin", name)}
	}
	change := scaffold.RetireDirector(name)
	described, err := r.checkDescription(change)
	if err != nil {
		return err
	}
	revocation, err := r.prepareRevocation(fleet.RoleDirector, name, described)
	if err != nil {
		return badInput{err}
	}
	var members []adminapi.Member
	if err := r.client.Get(r.cmd.Context(), membersPath, &members); err != nil {
		return err
	}
	// The connected director may have dropped the name server already, while others have not.
	hosts := append(nameServersOf(name, members, r.seen.NameServers), name)
	revocation.nameServers = slices.Compact(mapSlice(hosts, r.fullName))
	deliver := "remove it from zone.ns on the other directors, and from gossip.seeds and gossip.links everywhere"
	if described {
		if deliver, err = r.updateDescription(change); err != nil {
			return err
		}
	}
	if err := runApply(r.cmd, r.apply); err != nil {
		return err
	}
	if err := r.revoke(revocation); err != nil {
		return err
	}
	r.out.next("stop it, and remove it from Prometheus's targets")
	r.out.next("confirm with rhumb check delegation %s that the parent zone does not list it", r.seen.Zone)
	err = awaitMembers(r.cmd, max(r.wait, evictionTime), "confirmed that "+name+" is out of the zone", func() ([]string, error) {
		return r.unconfirmed(revocation.nameServers), nil
	})
	switch {
	case err == nil:
		r.out.done("the other directors no longer list it as a name server")
	case !r.force || r.cmd.Context().Err() != nil:
		return fmt.Errorf("%w; run the command again once they are reachable", err)
	default:
		r.out.next("%v; %s", err, deliver)
	}
	return r.archive(name)
}

// fullName returns a name server's host name in lower case and with a final dot.
func (r *directorRetirement) fullName(host string) string {
	if !strings.HasSuffix(host, ".") {
		host += "." + r.seen.Zone + "."
	}
	return strings.ToLower(host)
}

// unconfirmed asks the remaining name servers for the zone's NS records. It returns those that list one of the retired
// hosts or do not answer, with the reason.
func (r *directorRetirement) unconfirmed(retired []string) (lagging []string) {
	isRetired := func(ns *net.NS) bool { return slices.Contains(retired, strings.ToLower(ns.Host)) }
	for _, server := range r.seen.NameServers {
		host := r.fullName(server.Name)
		if slices.Contains(retired, host) {
			continue
		}
		listed, err := r.lookupNS(append(server.Addresses, host)[0])
		if err != nil && server.Name == r.seen.Director { // NAT may keep its own machine from reaching it
			listed, err = r.reportedNS()
		}
		if err != nil {
			lagging = append(lagging, server.Name+" (no answer)")
		} else if slices.ContainsFunc(listed, isRetired) {
			lagging = append(lagging, server.Name+" (still lists it)")
		}
	}
	return lagging
}

// reportedNS is like lookupNS for the director at the admin address.
func (r *directorRetirement) reportedNS() ([]*net.NS, error) {
	var now adminapi.Overview
	err := r.client.Get(r.cmd.Context(), overviewPath, &now)
	return mapSlice(now.NameServers, func(s adminapi.NameServer) *net.NS { return &net.NS{Host: r.fullName(s.Name)} }), err
}

// lookupNS returns the zone's NS records as one server has them.
func (r *directorRetirement) lookupNS(server string) ([]*net.NS, error) {
	ctx, cancel := context.WithTimeout(r.cmd.Context(), nameServerTimeout)
	defer cancel()
	resolver := net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, net.JoinHostPort(server, strconv.Itoa(int(r.dnsPort))))
	}}
	return resolver.LookupNS(ctx, r.seen.Zone+".")
}

// nameServersOf returns the name servers that have a director's name, or a gossip address of its that no other live
// director has.
func nameServersOf(name string, members []adminapi.Member, servers []adminapi.NameServer) (hosts []string) {
	var own, others []string
	for _, m := range members {
		switch at, err := netip.ParseAddrPort(m.Addr); {
		case err != nil || m.Role != string(gossip.RoleDirector):
		case m.Name == name:
			own = append(own, at.Addr().String())
		case m.State == string(gossip.MemberAlive):
			others = append(others, at.Addr().String())
		}
	}
	isOwn := func(a string) bool { return slices.Contains(own, a) && !slices.Contains(others, a) }
	for _, s := range servers {
		if label, _, _ := strings.Cut(s.Name, "."); strings.EqualFold(label, name) || slices.ContainsFunc(s.Addresses, isOwn) {
			hosts = append(hosts, s.Name)
		}
	}
	return hosts
}
