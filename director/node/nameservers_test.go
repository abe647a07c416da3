package node

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/dnsserver/dnstest"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// retire gives a director the fleet's first revocation list, with a member and name servers.
func (m *members) retire(d *running, member *fleet.Identity, nameServers ...string) {
	m.t.Helper()
	cert, _, err := member.MarshalPEM()
	if err != nil {
		m.t.Fatal(err)
	}
	list, err := m.fleet.Retire(nil, [][]byte{cert}, nameServers, time.Now())
	if err == nil {
		err = d.gossip.Revoke(list.DER)
	}
	if err != nil {
		m.t.Fatal(err)
	}
}

// addNameServer adds a name server and its redirector to a director's options.
func addNameServer(o *Options, name, address string) {
	a := netip.MustParseAddr(address)
	o.Zone.NS, o.RouteAddrs = append(o.Zone.NS, dnsserver.NameServer{Name: name, Addrs: []netip.Addr{a}}), append(o.RouteAddrs, a)
}

func TestWithoutServers(t *testing.T) {
	o := &Options{}
	addNameServer(o, "ns1", "192.0.2.1")
	addNameServer(o, "ns2", "192.0.2.2")
	for retired, want := range map[string]string{"": "2 [192.0.2.1 192.0.2.2]", "ns2": "1 [192.0.2.1]", "ns1 ns2": "2 [192.0.2.1 192.0.2.2]"} {
		served := o.withoutServers(func(s dnsserver.NameServer) bool { return strings.Contains(retired, s.Name) })
		if got := fmt.Sprint(len(served.Zone.NS), served.RouteAddrs); got != want {
			t.Errorf("without %q: %s, want %s", retired, got, want)
		}
	}
}

func TestOnlyAVerifiedDirectorRestoresANameServer(t *testing.T) {
	valid := time.Now().Add(time.Hour)
	for name, c := range map[string]struct {
		member  string
		state   gossip.MemberState
		expires time.Time
		want    bool
	}{
		"name reused":         {"ns2", gossip.MemberAlive, valid, true},
		"revoked but running": {"ns2", gossip.MemberAlive, time.Time{}, false},
		"down":                {"ns2", gossip.MemberDead, valid, false},
		"another director":    {"ns1", gossip.MemberAlive, valid, false},
	} {
		members := []gossip.Member{{Name: c.member, Role: gossip.RoleDirector, State: c.state}}
		if got := hasDirector(dnsserver.NameServer{Name: "ns2"}, members, []gossip.MemberCert{{Member: c.member, Expires: c.expires}}); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestAllDirectorsDropARetiredNameServer(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	var all []*running
	var options []Options
	for _, name := range []string{"ns1", "ns2"} {
		o := m.options()
		o.Gossip = m.gossip(name, fleet.Request{Role: fleet.RoleDirector, Name: name})
		addNameServer(&o, "ns3", "127.0.0.3")
		all, options = append(all, m.director(o)), append(options, o)
	}
	m.agent("eu-west", dublin, serves("llama", 24, 2))
	hasAddress := func(d *running, want bool) func() bool {
		return func() bool {
			reply, err := d.ask(dnstest.Query{Name: "ns3.inference.test"})
			return d.Ready() == nil && len(d.directors()) == 1 && err == nil && (len(reply.Addrs) > 0) == want
		}
	}
	for _, d := range all {
		rhumbtest.Eventually(t, waitLimit, hasAddress(d, true), "the director serves ns3")
	}
	m.retire(all[0], m.gossip("ns3", fleet.Request{Role: fleet.RoleDirector, Name: "ns3"}).Identity, "NS3.inference.test.")
	for _, d := range all {
		rhumbtest.Eventually(t, waitLimit, hasAddress(d, false), "the director drops ns3")
	}
	if err := all[1].Reload(options[1]); err != nil || !hasAddress(all[1], false)() {
		t.Errorf("a reload of the old configuration failed or restored ns3: %v", err)
	}
}

func TestADirectorSpeaksOnlyForItsOwnAddress(t *testing.T) {
	o := &Options{}
	o.Zone.Serial = 7
	addNameServer(o, "ns1", "192.0.2.1")
	addNameServer(o, "ns2", "192.0.2.2")
	const (
		same      = 1 // the digest of the other settings
		unchanged = "7 [192.0.2.1] [192.0.2.2] [192.0.2.1 192.0.2.2]"
	)
	moved := []netip.Addr{netip.MustParseAddr("192.0.2.9")}
	for name, c := range map[string]struct {
		from string
		says gossip.Address
		want string
	}{
		"it has moved":          {"ns2", gossip.Address{NameServer: moved, Serial: 8, Rest: same}, "8 [192.0.2.1] [192.0.2.9] [192.0.2.1 192.0.2.9]"},
		"it has moved back":     {"ns2", gossip.Address{NameServer: o.Zone.NS[1].Addrs, Serial: 9, Rest: same}, "9 [192.0.2.1] [192.0.2.2] [192.0.2.1 192.0.2.2]"},
		"more differs":          {"ns2", gossip.Address{NameServer: moved, Serial: 8}, "7 [192.0.2.1] [192.0.2.9] [192.0.2.1 192.0.2.9]"},
		"its zone is not newer": {"ns2", gossip.Address{NameServer: moved, Serial: 7, Rest: same}, unchanged},
		"another director":      {"ns3", gossip.Address{NameServer: moved, Serial: 8}, unchanged},
		"no valid address":      {"ns2", gossip.Address{NameServer: make([]netip.Addr, 1), Serial: 8}, unchanged},
	} {
		served := o.following(map[string]gossip.Address{c.from: c.says}, same)
		if got := fmt.Sprint(served.Zone.Serial, served.Zone.NS[0].Addrs, served.Zone.NS[1].Addrs, served.RouteAddrs); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

func TestADirectorServesTheNewAddressOfAnother(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	stale := m.options()
	addNameServer(&stale, "ns2", "127.0.0.2")
	ns1 := m.director(stale)
	moved := m.options()
	moved.Gossip = m.gossip("ns2", fleet.Request{Role: fleet.RoleDirector, Name: "ns2"})
	moved.Zone.Serial++
	addNameServer(&moved, "ns2", "127.0.0.9")
	m.director(moved)
	m.agent("eu-west", dublin, serves("llama", 24, 2))
	follows := func() bool {
		reply, err := ns1.ask(dnstest.Query{Name: "ns2.inference.test"})
		ns1.zoneMu.Lock()
		defer ns1.zoneMu.Unlock()
		return err == nil && fmt.Sprint(reply.Addrs) == "[127.0.0.9]" && ns1.served.Serial == moved.Zone.Serial
	}
	rhumbtest.Eventually(t, waitLimit, follows, "ns1 serves the new address and serial")
	if err := ns1.Reload(stale); err != nil {
		t.Fatal(err)
	}
	rhumbtest.Eventually(t, waitLimit, follows, "a reload of the old configuration keeps them")
}
