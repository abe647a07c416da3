package liverun

import (
	"context"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/dnsserver/dnstest"
	"github.com/rhumb-lb/rhumb/simulations"
)

// resolverDrill is a drill whose clients have a resolver of each kind.
const resolverDrill = `
world:
  regions: [{name: eu-west, at: aws/eu-west-1}]
  directors: [{name: ns1, at: eu-west}]
clients:
  places: [{at: GB}]
  prefixes: 40
  resolvers:
    - {kind: isp, share: 20%, clients: 0}
    - {kind: public-ecs, share: 20%}
    - {kind: capping, share: 20%, clients: 0}
    - {kind: ignoring, share: 20%, clients: 0}
    - {kind: prefetching, share: 20%, clients: 0}
`

// resolversOf returns an unstarted loopback deployment with the drill's resolvers.
func resolversOf(t *testing.T, d *simulations.Drill) *deployment {
	t.Helper()
	o := Options{Net: "loopback", Resolvers: unbound, Dir: t.TempDir()}
	g, err := openNetwork(t.Context(), o, d)
	if err != nil {
		t.Fatal(err)
	}
	c := &caches{drill: d, network: g, real: true}
	clients, err := newCrowd(c, nil)
	if err != nil {
		t.Fatal(err)
	}
	w := newDeployment(o, d, g, clients)
	w.caches = c
	return w
}

// TestResolversOfEachKind checks that each resolver kind gets exactly its settings, and
// that resolvers without ECS get geolocation overrides.
func TestResolversOfEachKind(t *testing.T) {
	w := resolversOf(t, parse(t, resolverDrill))
	want := map[string][]string{
		"isp": {"subnetcache"}, "public-ecs": {"subnetcache"}, "capping": {"subnetcache", "cache-max-ttl: 5\n"},
		"ignoring": {"subnetcache", "cache-min-ttl: 300\n"}, "prefetching": {"prefetch: yes", "serve-expired-ttl: 3600\n"},
	}
	all := []string{"subnetcache", "cache-max-ttl", "cache-min-ttl", "prefetch: yes", "serve-expired-ttl"}
	if len(w.caches.all) != len(want) {
		t.Fatalf("%d resolvers", len(w.caches.all))
	}
	for _, c := range w.caches.all {
		text, err := w.unboundConfig(c)
		if err != nil {
			t.Fatal(err)
		}
		for _, word := range want[c.Kind.Kind] {
			if !strings.Contains(text, word) {
				t.Errorf("%s lacks %q:\n%s", c.Kind.Kind, word, text)
			}
		}
		n := 0
		for _, word := range all {
			if strings.Contains(text, word) {
				n++
			}
		}
		if n != len(want[c.Kind.Kind]) {
			t.Errorf("%s has unexpected settings:\n%s", c.Kind.Kind, text)
		}
	}
	where, err := w.caches.overrides()
	if err != nil || len(where) != 1 || !where[0].CIDR.Contains(w.caches.all[0].At.Addr()) {
		t.Errorf("overrides = %v, %v", where, err)
	}
}

// TestUnbound checks that Unbound starts with each configuration and answers a local
// query.
func TestUnbound(t *testing.T) {
	if _, err := findUnbound(); err != nil {
		t.Skip(err)
	}
	w := resolversOf(t, parse(t, resolverDrill))
	defer w.killAll()
	if err := w.startCaches(); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for i, c := range w.caches.all {
		q := dnstest.Query{Server: c.At, Name: "localhost", Recurse: true, Subnet: netip.MustParsePrefix("192.0.2.0/24")}
		for {
			got, err := dnstest.Ask(ctx, q)
			if err == nil && len(got.Addrs) == 1 && got.Addrs[0] == netip.MustParseAddr("127.0.0.1") {
				break
			}
			if err := w.cluster.PollExit(); err != nil || ctx.Err() != nil {
				log, _ := os.ReadFile(filepath.Join(w.opts.Dir, w.resolvers[i].Name+".log"))
				t.Fatalf("%s: %+v, %v, %v\n%s", c.Kind.Kind, got, err, ctx.Err(), log)
			}
		}
	}
}

// TestChoiceOfResolvers checks that an unknown resolver type is rejected.
func TestChoiceOfResolvers(t *testing.T) {
	o := DefaultOptions()
	o.Net, o.Resolvers = "loopback", "bind"
	if err := Check(o, parse(t, resolverDrill)); err == nil || !strings.Contains(err.Error(), "must be played or unbound") {
		t.Error(err)
	}
}
