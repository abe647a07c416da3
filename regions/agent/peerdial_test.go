package agent

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/proxy"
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
	rhumbtest.Eventually(t, testTimeout, func() bool {
		res, _, err := us.do(http.MethodPost, us.url("/v2/models/mistral/generate"), unaryPrompt("q", 2))
		return err == nil && res.StatusCode == http.StatusOK && res.Header.Get(proxy.RegionHeader) == "eu-west"
	}, "us-east reaches eu-west at its published address")
}

func TestPeerIsDialedWhateverTheResolverDoes(t *testing.T) {
	const name, published = "eu.inference.test:443", "192.0.2.1:443"
	endpoint := core.Endpoint{Scheme: "https", Host: "eu.inference.test", Port: 443, Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}
	snapshot := core.NewSnapshot([]core.Report{{Status: &core.Status{Agent: "eu/a", Region: "eu", Endpoints: []core.Endpoint{endpoint}}}})
	for resolver, c := range map[string]struct {
		resolve func(context.Context) error
		want    string
		within  time.Duration
	}{
		"answers": {func(context.Context) error { return nil }, name, 0},
		"refuses": {func(context.Context) error { return new(net.DNSError) }, published, 0},
		"is silent": {func(ctx context.Context) error {
			<-ctx.Done()
			return &net.DNSError{IsTimeout: true}
		}, published, 250 * time.Millisecond},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			var reached string
			dial := withPublishedAddrs(func(ctx context.Context, _, address string) (net.Conn, error) {
				if address == name {
					if err := c.resolve(ctx); err != nil {
						return nil, err
					}
				}
				reached = address
				return new(net.TCPConn), nil
			}, func() core.Snapshot { return snapshot })
			ctx, cancel := context.WithTimeout(t.Context(), proxy.DefaultLimits().Dial)
			defer cancel()
			began := time.Now()
			_, err := dial(ctx, "tcp", name)
			if took := time.Since(began); err != nil || reached != c.want || took > c.within {
				t.Errorf("the resolver %s: reached %q after %v (%v), want %s within %v", resolver, reached, took, err, c.want, c.within)
			}
		})
	}
}
