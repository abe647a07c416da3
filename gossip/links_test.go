package gossip_test

import (
	"context"
	"io"
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/ring"
	"github.com/rhumb-lb/rhumb/gossip/sockets"
	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// linked configures an agent that accepts no inbound traffic and links to directors.
func (l *live) linked(member string, rows *atomic.Int64, to ...*gossip.Node) gossip.Options {
	o := l.options(member)
	o.Seeds = nil
	for _, d := range to {
		o.Links = append(o.Links, d.Addrs()[0].String())
	}
	o.Impair = func(netip.Addr) sockets.Impairment { return sockets.Impairment{Loss: core.Whole} }
	o.OnRecord = func(r gossip.Received) {
		if r.Body.GetKind() == wire.Kind_SPILL {
			rows.Add(1)
		}
	}
	return o
}

// A linked agent exchanges the same records with its directors as a regular member.
func TestLinkedAgent(t *testing.T) {
	t.Parallel()
	l := newLive(t)
	d1, d2 := l.start(l.options("ns1")), l.start(l.options("ns2"))
	us := l.start(l.options("us-east/a"))
	l.publish(us, "us-east/a")
	rhumbtest.Eventually(t, within, func() bool {
		return hasFreshStatus(d1, "us-east/a", time.Second) && hasFreshStatus(d2, "us-east/a", time.Second)
	}, "the directors know of a region")
	var rows atomic.Int64
	eu := l.start(l.linked("eu-west/a", &rows, d1, d2, d1)) // a duplicate, as when two names share an address
	l.publish(eu, "eu-west/a")
	rhumbtest.Eventually(t, within, func() bool {
		return hasFreshStatus(d1, "eu-west/a", time.Second) && hasFreshStatus(d2, "eu-west/a", time.Second)
	}, "both directors have a fresh status")
	rhumbtest.Eventually(t, within, func() bool { return hasFreshStatus(eu, "us-east/a", time.Hour) }, "the agent knows of another region")
	for _, d := range []*gossip.Node{d1, d2} {
		i := slices.IndexFunc(d.Members(), func(m gossip.Member) bool { return m.Name == "eu-west/a" })
		if m := d.Members()[i]; !m.Linked || m.Role != gossip.RoleAgent || m.Region != "eu-west" || m.State != gossip.MemberAlive {
			t.Errorf("the director lists the agent as %+v", m)
		}
	}

	row, err := wire.EncodeSpillRow(&core.SpillRow{Source: "eu-west", Model: "llama", Lifetime: time.Second})
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range []*gossip.Node{d1, d2} {
		if err := d.Publish(gossip.Record{Kind: wire.Kind_SPILL, Key: "eu-west/llama", Payload: row, Audience: gossip.Audience{Role: gossip.RoleAgent, Region: "eu-west"}}); err != nil {
			t.Fatal(err)
		}
	}
	rhumbtest.Eventually(t, within, func() bool { return rows.Load() == 2 }, "it is sent both directors' rows")

	alice, err := l.fleet.Issue(fleet.Request{Role: fleet.RoleOperator, Name: "alice"}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	standing := override.Stand(nil, time.Now())
	word, _ := standing.Answer(drainEU, time.Now())
	word.Reason, word.Expires = "a test", time.Now().Add(time.Hour)
	record, err := trust.SignOverride(alice, word)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := us.Submit(alice.Cert.DER, record, acceptAnyOverride); err != nil { // via a member with no link to the agent
		t.Fatal(err)
	}
	rhumbtest.Eventually(t, within, func() bool { return len(eu.Overrides()) == 1 }, "it receives an override")

	next := ring.New()
	if err := d1.AddKey(next); err != nil {
		t.Fatal(err)
	}
	rhumbtest.Eventually(t, within, func() bool {
		return slices.ContainsFunc(eu.Keys(), func(k gossip.KeyStatus) bool { return k.ID == next.ID() && !slices.Contains(k.Lacks, "eu-west/a") })
	}, "it is given a new gossip key")
}

// A director can dial a linked agent.
func TestDirectorDialsLinkedAgent(t *testing.T) {
	t.Parallel()
	l := newLive(t)
	d := l.start(l.options("ns1"))
	var rows atomic.Int64
	eu, serve := l.startServing(l.linked("eu-west/a", &rows, d))
	go func() {
		for {
			c, err := serve.Accept()
			if err != nil {
				return
			}
			_, _ = io.Copy(c, io.LimitReader(c, 5))
			_ = c.Close()
		}
	}()
	l.publish(eu, "eu-west/a")
	rhumbtest.Eventually(t, within, func() bool { return hasFreshStatus(d, "eu-west/a", time.Second) }, "the director has a fresh status")
	for range 3 {
		ctx, cancel := context.WithTimeout(t.Context(), within)
		c, err := d.Dial(ctx, "eu-west/a")
		cancel()
		if err != nil {
			t.Fatal(err)
		}
		got := make([]byte, 5)
		if _, err := c.Write([]byte("who's")); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(c, got); err != nil || string(got) != "who's" {
			t.Errorf("%q, %v", got, err)
		}
		_ = c.Close()
	}
}

// Revocation closes an agent's links, drops its records and prevents new links.
func TestLinkedAgentIsRevoked(t *testing.T) {
	t.Parallel()
	l := newLive(t)
	d := l.start(l.options("ns1"))
	var rows atomic.Int64
	o := l.linked("eu-west/a", &rows, d)
	eu := l.start(o)
	l.publish(eu, "eu-west/a")
	rhumbtest.Eventually(t, within, func() bool { return hasFreshStatus(d, "eu-west/a", time.Second) }, "the director has a fresh status")
	cert, _, err := o.Identity.MarshalPEM()
	if err != nil {
		t.Fatal(err)
	}
	list, err := l.fleet.Revoke(nil, [][]byte{cert}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if err := d.Revoke(list.DER); err != nil {
		t.Fatal(err)
	}
	rhumbtest.Eventually(t, within, func() bool {
		return len(d.Snapshot().Reports) == 0 && !slices.ContainsFunc(d.Members(), func(m gossip.Member) bool { return m.Linked && m.State == gossip.MemberAlive })
	}, "it is no member any more")
}

// A linked agent that shuts down is marked left, not dead.
func TestLinkedAgentLeaves(t *testing.T) {
	t.Parallel()
	l := newLive(t)
	d := l.start(l.options("ns1"))
	state := func() gossip.MemberState {
		for _, m := range d.Members() {
			if m.Name == "eu-west/a" {
				return m.State
			}
		}
		return ""
	}
	t.Run("comes and goes", func(t *testing.T) {
		var rows atomic.Int64
		here := &live{t: t, fleet: l.fleet, seed: l.seed}
		eu := here.start(here.linked("eu-west/a", &rows, d))
		rhumbtest.Eventually(t, within, func() bool { return state() == gossip.MemberAlive && len(eu.Members()) == 2 }, "both know of each other")
	})
	rhumbtest.Eventually(t, within, func() bool { return state() == gossip.MemberLeft }, "it has announced its departure")
}
