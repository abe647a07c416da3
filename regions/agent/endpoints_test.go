package agent

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// TestReloadEndpoints checks that a reload publishes new endpoints, also when it brings the certificate that
// allows them.
func TestReloadEndpoints(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	o, pods := m.options("eu-west", "llama")
	s := m.start(o, pods)
	byName := core.Endpoint{Scheme: "https", Host: "lb.test", Port: 443}
	inBlock := byName
	inBlock.Addrs = []netip.Addr{netip.MustParseAddr("192.0.2.7")}
	grant := fleet.Grant{Endpoints: []core.Endpoint{byName}, Prefixes: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}}
	o.Gossip.Identity = m.gossip(o.Gossip.Name, fleet.Request{Role: fleet.RoleRegion, Name: "eu-west", Grant: grant}).Identity
	for _, e := range []core.Endpoint{byName, inBlock} {
		o.Endpoints = []core.Endpoint{e}
		if err := s.Reload(o); err != nil {
			t.Fatal(err)
		}
		rhumbtest.Eventually(t, testTimeout, func() bool {
			all := s.gossip.Snapshot().Regions()
			return len(all) == 1 && fmt.Sprint(all[0].Endpoints) == fmt.Sprint(o.Endpoints)
		}, "the new endpoint is published")
	}
	o.Endpoints = []core.Endpoint{inBlock}
	o.Endpoints[0].Addrs = []netip.Addr{netip.MustParseAddr("198.51.100.7")}
	if err := s.Reload(o); err == nil {
		t.Error("an address outside the granted block was accepted")
	}
}
