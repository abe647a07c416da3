package agent

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/clients"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// TestOnlyDirectorsReadClientStats checks that only directors can read client
// statistics, over TLS on the gossip port.
func TestOnlyDirectorsReadClientStats(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	s := m.start(m.options("eu-west", "llama"))
	for range 12 {
		if _, _, err := s.do(http.MethodPost, s.url("/v2/models/llama/generate"), unaryPrompt("one", 1)); err != nil {
			t.Fatal(err)
		}
	}
	read := func(by *gossip.Node, member string) (clients.Page, error) {
		way := &http.Transport{DialTLSContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return by.Dial(ctx, member) }}
		defer way.CloseIdleConnections()
		return clients.Read(t.Context(), &http.Client{Transport: way}, "https://agent", clients.Cursor{})
	}
	m.waitForRegion("eu-west", "it is there", func(*core.Region) bool { return true })
	var page clients.Page
	rhumbtest.Eventually(t, testTimeout, func() (ok bool) {
		var err error
		page, err = read(m.director, "eu-west/agent-1")
		return err == nil
	}, "the director reads the agent's clients")
	if len(page.Blocks) != 1 || page.Blocks[0].Prefix != netip.MustParsePrefix("127.0.0.0/24") || page.Models[0] != "llama" {
		t.Fatalf("read %+v", page)
	}
	if b := page.Blocks[0]; b.Loads[0] < 1000 || b.Loads[0] > 12_000 || b.RTT < 1 {
		t.Errorf("12 requests from loopback are %+v", b)
	}

	// Another region's agent is a fleet member, but is not authorized.
	o := m.gossip("us-east/agent-1", fleet.Request{Role: fleet.RoleRegion, Name: "us-east", Grant: fleet.Grant{Endpoints: []core.Endpoint{endpointOf("us-east")}}})
	other, err := gossip.New(o)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- other.Run(ctx) }()
	rhumbtest.Eventually(t, testTimeout, func() bool {
		_, err = read(other, "eu-west/agent-1")
		return err != nil && !strings.Contains(err.Error(), "no member")
	}, "the other region's agent knows this one")
	if !strings.Contains(err.Error(), "tls") && !strings.Contains(err.Error(), "reset") && !strings.Contains(err.Error(), "EOF") {
		t.Errorf("another region is refused with %v", err)
	}
	// The director also verifies the agent's identity.
	if _, err := read(m.director, "us-east/agent-1"); err == nil {
		t.Error("read statistics from the wrong agent")
	}
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}
