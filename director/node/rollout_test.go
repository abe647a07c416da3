package node

import (
	"errors"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/policy"
	"github.com/rhumb-lb/rhumb/director/redirect"
	"github.com/rhumb-lb/rhumb/director/rollout"
	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/dnsserver/dnssec"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/regionstest"
)

// TestStagedRollout checks that the second director waits for the first, even with an unchanged serial. It then
// applies a restriction whose impact appears only when a region regains pods: the first rolls back and the second
// never applies it.
func TestStagedRollout(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	o1 := m.options()
	o1.Hosts, o1.Rollout = []director.Host{{Label: "chat", Model: "llama"}}, time.Second
	one := m.director(o1)
	o2 := m.options()
	o2.Hosts, o2.Rollout = o1.Hosts, o1.Rollout
	o2.Gossip = m.gossip("ns2", fleet.Request{Role: fleet.RoleDirector, Name: "ns2"})
	two := m.director(o2)
	eu := m.agent("eu-west", dublin, serves("llama", 24, 2))
	m.agent("us-east", virginia, serves("llama", 24, 2))
	regionstest.Eventually(t, waitLimit, func() bool {
		return len(one.directors()) == 1 && len(two.directors()) == 1 && len(one.Table().Regions) == 2 && one.Ready() == nil && two.Ready() == nil
	}, "the directors see each other and both regions")

	later := func(err error) bool { var l *rollout.Later; return errors.As(err, &l) }
	o1.TTL, o2.TTL = 30*time.Second, 30*time.Second
	if err := two.Reload(o2); !later(err) || !strings.Contains(err.Error(), "waiting for") {
		t.Fatalf("the second director: %v", err)
	}
	regionstest.Eventually(t, waitLimit, func() bool { return one.Reload(o1) == nil }, "the first director has its peer's report")
	regionstest.Eventually(t, waitLimit, func() bool { return two.Reload(o2) == nil }, "it is the second director's turn")

	pods := func(n uint16) {
		eu.publish(t, func(s *regions.Status) { s.Models[0].Pods.Ready = n })
		regionstest.Eventually(t, waitLimit, func() bool {
			split, _ := one.Table().Split("llama", "GB")
			return split.Wide && (one.Table().Regions[split.Draw[0]].ID == "eu-west") == (n > 0)
		}, "clients follow the pods")
	}
	pods(0)
	o1.Rollout, o2.Rollout = time.Minute, time.Minute
	o1.Hosts = []director.Host{{Label: "chat", Model: "llama", Only: []regions.ID{"us-east"}}}
	o2.Hosts = o1.Hosts
	if err := one.Reload(o1); err != nil {
		t.Fatal(err)
	}
	if err := one.Review(); err != nil {
		t.Fatalf("back without a reason: %v", err)
	}
	pods(3)
	var why error
	regionstest.Eventually(t, waitLimit, func() bool { why = one.Review(); return why != nil }, "the first director goes back")
	if !strings.Contains(why.Error(), "the previous configuration") || !strings.Contains(why.Error(), "chat") {
		t.Errorf("unexpected rollback reason: %v", why)
	}
	regionstest.Eventually(t, waitLimit, func() bool {
		err := two.Reload(o2)
		return later(err) && strings.Contains(err.Error(), "ns1 rolled back")
	}, "the second director knows")
	o1.Hosts, o2.Hosts = []director.Host{{Label: "chat", Model: "llama"}}, []director.Host{{Label: "chat", Model: "llama"}}
	if err := errors.Join(one.Reload(o1), two.Reload(o2)); err != nil {
		t.Errorf("reloading the active configuration: %v", err)
	}
}

// TestStagedOptions checks that exactly the options that affect answers are staged and can be rolled back.
func TestStagedOptions(t *testing.T) {
	policed := func(weight int) []director.Host {
		below := &policy.Tree{Kind: policy.Weighted, To: []policy.Branch{{Choice: policy.Choice{Region: "eu", Weight: weight}}}}
		return []director.Host{{Label: "a", Policy: &policy.Tree{Kind: policy.Failover, To: []policy.Branch{{Below: below}}}}}
	}
	was := DefaultOptions()
	was.Geo, was.Hosts = mapWithCountry(t, "JP"), policed(1)
	for name, change := range map[string]func(o *Options){
		"serial":           func(o *Options) { o.Zone.Serial++ },
		"static records":   func(o *Options) { o.Zone.Static = []string{"@ TXT hello"} },
		"name servers":     func(o *Options) { o.Zone.NS = []dnsserver.NameServer{{Name: "ns9"}} },
		"policies":         func(o *Options) { o.Hosts = policed(2) },
		"an override":      func(o *Options) { o.Geo = mapWithCountry(t, "KR") },
		"TTL":              func(o *Options) { o.TTL++ },
		"hold":             func(o *Options) { o.Hold++ },
		"route's address":  func(o *Options) { o.RouteAddrs = []netip.Addr{netip.MustParseAddr("192.0.2.1")} },
		"redirect's names": func(o *Options) { o.Location = redirect.ByEndpoint },
		"redirect's port":  func(o *Options) { o.Port++ },
		"redirect's kind":  func(o *Options) { o.Scheme = "http" },
		"not the keys":     func(o *Options) { o.Zone.Keys = &dnssec.Keys{} },
		"not the proxies":  func(o *Options) { o.TrustedProxies = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")} },
		"not the token":    func(o *Options) { o.Admin.Token = "other" },
	} {
		is := was
		change(&is)
		if staged := !strings.HasPrefix(name, "not "); (is.digest() != was.digest()) != staged {
			t.Errorf("%s: goes to one first: %v, want %v", name, !staged, staged)
		}
		if is.copyRouting(&was); is.digest() != was.digest() {
			t.Errorf("%s: cannot be rolled back", name)
		}
	}
	again := was
	again.Geo, again.Hosts = mapWithCountry(t, "JP"), policed(1)
	if again.digest() != was.digest() {
		t.Error("rereading the configuration changed its digest")
	}
}

// TestNewHostIsNotRolledBack checks that adding a host does not cause a rollback.
func TestNewHostIsNotRolledBack(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	o := m.options()
	o.Rollout = time.Minute
	d := m.director(o)
	m.agent("eu-west", dublin, serves("llama", 24, 2))
	regionstest.Eventually(t, waitLimit, func() bool { return len(d.Table().Regions) == 1 && d.Ready() == nil }, "the director sees the region")
	o.Zone.Serial, o.Hosts = o.Zone.Serial+1, []director.Host{{Label: "new", Model: "llama"}, {Label: "llama", Model: "llama"}}
	if err := d.Reload(o); err != nil {
		t.Fatal(err)
	}
	regionstest.Eventually(t, waitLimit, func() bool { _, there := d.loop.state.Load().lookupHost("new"); return there }, "the new host is answered")
	if err := d.Review(); err != nil {
		t.Error(err)
	}
}
