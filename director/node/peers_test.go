package node

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/internal/core"
)

func parseAddrs(list string) (all []netip.Addr) {
	for text := range strings.FieldsSeq(list) {
		all = append(all, netip.MustParseAddr(text))
	}
	return all
}

func TestDeadDirectorsLeaveRoute(t *testing.T) {
	now := epoch.Add(time.Hour)
	live := peer{heard: now, reaches: true}
	silent := peer{heard: now.Add(-peerSilence - 1), reaches: true}
	at := func(p peer, addr string) peer {
		p.gossipIP = netip.MustParseAddr(addr)
		return p
	}
	servers := []dnsserver.NameServer{
		{Name: "ns1", Addrs: parseAddrs("10.0.0.1")},
		{Name: "ns2.inference.test.", Addrs: parseAddrs("10.0.0.2 ::2")},
		{Name: "ns3", Addrs: parseAddrs("10.0.0.3 ::3")},
	}
	const all = "10.0.0.1 10.0.0.2 10.0.0.3 10.0.0.9 ::2 ::3" // 10.0.0.9 is not a name server
	const withoutSecond = "10.0.0.1 10.0.0.3 10.0.0.9 ::3"
	for _, c := range []struct {
		name    string
		running time.Duration
		peers   map[string]peer
		want    string
	}{
		{"all live", time.Hour, map[string]peer{"ns2": live, "ns3": live}, all},
		{"silent", 0, map[string]peer{"ns2": silent, "ns3": live}, withoutSecond},
		{"left", 0, map[string]peer{"ns2": {heard: now, reaches: true, left: true}, "ns3": live}, withoutSecond},
		{"reaches no region", 0, map[string]peer{"ns2": {heard: now}, "ns3": live}, withoutSecond},
		{"known by its address", 0, map[string]peer{"paris": at(silent, "10.0.0.2"), "ns3": live}, withoutSecond},
		{"not a name server", 0, map[string]peer{"paris": at(silent, "10.0.0.9")}, "10.0.0.1 10.0.0.2 10.0.0.3 ::2 ::3"},
		{"shares its address with a live one", 0, map[string]peer{"ns2": silent, "paris": at(live, "10.0.0.2")}, all},
		{"not heard yet", time.Second, map[string]peer{"ns3": live}, all},
		{"never heard", time.Hour, map[string]peer{"ns3": live}, withoutSecond},
		{"may be a live director of another name", time.Hour, map[string]peer{"paris": live, "ns3": live}, all},
		{"the last IPv6 addresses stay", 0, map[string]peer{"ns2": silent, "ns3": silent}, "10.0.0.1 10.0.0.9 ::2 ::3"},
	} {
		r := peerList{peers: c.peers, started: now.Add(-c.running)}
		got := withoutDead(parseAddrs(all), r.deadAddrs("ns1", live, servers, now))
		if fmt.Sprint(got) != "["+c.want+"]" {
			t.Errorf("%s: %v, want %s", c.name, got, c.want)
		}
	}
}

func TestPeerCount(t *testing.T) {
	var r peerList
	check := func(when string, servers []dnsserver.NameServer, want int) {
		t.Helper()
		if got := r.count(servers); got != want {
			t.Errorf("%s: %d peers, want %d", when, got, want)
		}
	}
	one := nameServers(1)
	check("alone", one, 0)
	check("alone under two names", []dnsserver.NameServer{one[0], {Name: "ns2", Addrs: one[0].Addrs}}, 0)
	check("before any peer is heard", nameServers(3), 2)
	r.hear(&director.Shared{By: "ns2", Steady: []core.RegionID{"eu"}}, epoch)
	later := epoch.Add(time.Hour)
	r.update([]gossip.Member{{Name: "ns2", State: gossip.MemberDead}}, later)
	check("with a silent peer", one, 1)
	r.update([]gossip.Member{{Name: "ns2", State: gossip.MemberLeft}}, later)
	check("after it left", one, 0)
	r.update(nil, later)
	if len(r.peers) > 0 {
		t.Errorf("a member that gossip forgot is kept: %v", r.peers)
	}
}
