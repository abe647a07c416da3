package agent

import (
	"context"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/regionstest"
)

func TestSpillOverToARegionWhoseNameDoesNotResolve(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	m.dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		if strings.HasPrefix(address, "eu-west.") {
			return nil, &net.OpError{Op: "dial", Err: &net.DNSError{Err: "no such host", IsNotFound: true}}
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	o, pods := m.options("eu-west", "mistral")
	o.Endpoints[0].Host = "eu-west.region.inference.test"
	o.Gossip = m.gossip("eu-west/agent-1", fleet.Request{Role: fleet.RoleRegion, Name: "eu-west", Grant: fleet.Grant{Endpoints: o.Endpoints}})
	m.start(o, pods)
	us := m.start(m.options("us-east", "llama"))
	regionstest.Eventually(t, testTimeout, func() bool {
		res, _, err := us.do(http.MethodPost, us.url("/v2/models/mistral/generate"), unaryPrompt("q", 2))
		return err == nil && res.StatusCode == http.StatusOK && res.Header.Get(proxy.RegionHeader) == "eu-west"
	}, "us-east reaches eu-west at its published address")
}
