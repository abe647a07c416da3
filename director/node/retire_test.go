package node

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/metricseries"
)

func TestRetiredModelLeavesThePlanForGood(t *testing.T) {
	r := three(t)
	reported := r.snapshot
	r.snapshot = func() core.Snapshot { return withoutRetired(reported(), override.Stand(r.issued, r.now).Holds) }
	exists := func() bool {
		r.publishAll(nil)
		r.after(time.Second)
		w := r.state.Load()
		_, named := w.names["mistral"]
		if planned := slices.Contains(w.table.Models(), "mistral"); planned != named || len(w.table.Regions) != 3 {
			t.Fatalf("planned: %v, named: %v, in %d regions", planned, named, len(w.table.Regions))
		}
		return named
	}
	if !exists() {
		t.Fatal("mistral is missing at the start")
	}
	r.issued = []override.Override{{Do: override.Pin, Model: "mistral", Region: override.Retired, At: override.Next(r.now, 0), Expires: r.now.Add(time.Hour)}}
	if exists() {
		t.Error("mistral has outlived its retirement")
	}
	if got := retiredModels(r.issued, reported()); len(got) != 1 || !slices.Equal(got[0].Regions, []string{"eu-west", "us-east"}) {
		t.Errorf("retired: %+v", got)
	}
	r.publishAll(func(s *core.Status) { s.Models = s.Models[:1] })
	if r.now = r.now.Add(time.Hour); exists() {
		t.Error("mistral has returned, although no region lists it")
	}
}

func TestUsesOfAModel(t *testing.T) {
	r := three(t, director.Host{Label: "chat", Model: "hosted"})
	r.publish("eu-west", func(s *core.Status) {
		s.Models = append(s.Models, core.ModelStatus{Name: "nickname", Residence: 1e6})
	})
	r.after(0)
	for _, c := range []struct {
		model core.ModelName
		idle  time.Duration
		want  string
	}{
		{"llama", time.Hour, "30 requests are running"},
		{"mistral", 20 * time.Second, "last request came 20s ago"},
		{"mistral", time.Minute, ""},
		{"nickname", time.Hour, "alias or adapter"},
		{"hosted", time.Hour, `host "chat"`},
		{"unlisted", time.Second, ""},
	} {
		got := strings.Join(r.state.Load().usesOf(c.model, r.now.Add(-c.idle), r.now), "; ")
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s, idle for %v: %q, want %q", c.model, c.idle, got, c.want)
		}
	}
}

func TestNameServersWithoutADirectorAreReported(t *testing.T) {
	var servers []dnsserver.NameServer
	var addrs []netip.Addr
	for i, name := range []string{"ns1", "ns2", "ns3"} {
		addrs = append(addrs, netip.AddrFrom4([4]byte{192, 0, 2, byte(i + 1)}))
		servers = append(servers, dnsserver.NameServer{Name: name, Addrs: addrs[i:]})
	}
	servers = append(servers, dnsserver.NameServer{Name: "secondary.example.net."})
	members := []gossip.Member{{Name: "ns2", Role: gossip.RoleDirector, State: gossip.MemberDead}, {Name: "ns3", Role: gossip.RoleDirector, State: gossip.MemberLeft}}
	now := time.Unix(1e9, 0)
	var got []string
	for _, f := range directorFindings(members, servers, addrs[1:], nil, now) {
		got = append(got, f.Title)
	}
	if want := []string{"Director `ns2` does not respond", "This director hears no director of name server ns3"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if found := directorFindings(members, servers, addrs[1:], []string{"ns2", "ns3"}, now); len(found) > 0 {
		t.Errorf("expired directors still answer, but got %v", found)
	}
	members[0].LastContact = now.Add(-time.Second)
	if found := directorFindings(members, servers, nil, nil, now); len(found) > 0 {
		t.Errorf("a director that sends from a new address responds, but got %v", found)
	}
}

func TestADirectorThatTheZoneLacksIsReported(t *testing.T) {
	servers := []dnsserver.NameServer{{Name: "ns1", Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}}
	members := []gossip.Member{
		{Name: "ns1", Role: gossip.RoleDirector, State: gossip.MemberAlive}, {Name: "ns2", Role: gossip.RoleDirector, State: gossip.MemberAlive},
	}
	if got := unlistedDirectors("ns1", members, servers); len(got) != 1 || !strings.Contains(got[0], "lacks the director `ns2`") {
		t.Errorf("got %q", got)
	}
	if got := unlistedDirectors("ns2", members[1:], servers); len(got) > 0 {
		t.Errorf("name servers with other names cannot be matched, but got %q", got)
	}
}

func TestDNSCountersLeaveWithTheirRegion(t *testing.T) {
	r := three(t)
	r.after(0)
	n := &Node{loop: r.planLoop}
	answers := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "answers"}, []string{"place"})
	answers.WithLabelValues("eu-west").Inc()
	answers.WithLabelValues("retired").Inc()
	sweeper := metricseries.SweeperOf(nil)
	n.trackPlaces(sweeper, answers)
	sweeper.Sweep(r.now)
	sweeper.Sweep(r.now.Add(metricseries.Linger))
	if kept, stale := answers.DeleteLabelValues("eu-west"), answers.DeleteLabelValues("retired"); !kept || stale {
		t.Errorf("the idle region has a counter: %v; the retired one: %v", kept, stale)
	}
}
