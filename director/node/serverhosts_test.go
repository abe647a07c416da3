package node

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/dnsserver/dnstest"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

func TestRouteFollowsANameServersHostName(t *testing.T) {
	t.Parallel()
	var records balancerZone
	records.set()
	m := newMembers(t)
	o := m.options()
	o.Resolvers = []string{serveZone(t, "lb.test", &records).String()}
	o.Zone.NS, o.RouteHosts, o.RouteAddrs = []dnsserver.NameServer{{Name: "a.lb.test."}}, []string{"a.lb.test."}, nil
	d := m.director(o)
	m.agentAt("eu-west", dublin, nil, serves("llama", 24, 2))
	rhumbtest.Eventually(t, waitLimit, func() bool { return d.Ready() == nil }, "the director is ready")
	if _, _, result := d.answerer.Lookup("route.inference.test.", dnsserver.Client{}); result != dnsserver.Unsure {
		t.Errorf("before the name resolves: %v, which resolvers would cache", result)
	}
	for _, address := range []string{"192.0.2.1", "192.0.2.2"} {
		records.set(address)
		rhumbtest.Eventually(t, waitLimit, func() bool {
			reply, err := d.ask(dnstest.Query{Name: "route.inference.test"})
			return err == nil && fmt.Sprint(reply.Addrs) == "["+address+"]"
		}, "route is "+address)
	}
}

// A director is matched to a host name by its gossip address, because a load balancer's name can be anything.
func TestRouteLeavesOutADeadDirectorsHost(t *testing.T) {
	at := func(text string) netip.Addr { return netip.MustParseAddr(text) }
	o := &Options{RouteHosts: []string{"a.lb.test.", "b.lb.test.", "retired.lb.test."}}
	o.Zone.NS = []dnsserver.NameServer{{Name: "a.lb.test."}, {Name: "b.lb.test."}}
	set := o.withHosts(hostAddrs{
		"a.lb.test.": {at("192.0.2.1"), at("192.0.2.2")}, "b.lb.test.": {at("198.51.100.1"), at("198.51.100.2")}, "retired.lb.test.": {at("203.0.113.1")},
	})
	now := time.Now()
	peers := peerList{peers: map[string]peer{"ns2": {gossipIP: at("198.51.100.1"), left: true}}, started: now}
	route := withoutDead(set.RouteAddrs, peers.deadAddrs("ns1", peer{gossipIP: at("192.0.2.2")}, set.Zone.NS, now))
	if !slices.Equal(route, []netip.Addr{at("192.0.2.1"), at("192.0.2.2")}) || o.Zone.NS[0].Addrs != nil {
		t.Errorf("route has %v, and the zone %v", route, o.Zone.NS)
	}
}
