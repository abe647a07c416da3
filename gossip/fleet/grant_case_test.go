package fleet_test

import (
	"testing"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestGrantedHostNamesIgnoreCase(t *testing.T) {
	g := fleet.Grant{Endpoints: []core.Endpoint{{Scheme: "https", Host: "lb.corp.test", Port: 443}}}
	for host, want := range map[string]bool{"LB.corp.test": true, "lb2.corp.test": false} {
		if err := g.AllowsEndpoint(core.Endpoint{Scheme: "https", Host: host, Port: 443}); (err == nil) != want {
			t.Errorf("%s: got %v, want allowed: %v", host, err, want)
		}
	}
}
