package gossip_test

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

func (w *cluster) announcing(director string) *proc {
	w.t.Helper()
	p := w.add(director, nil)
	if err := p.PublishAddress(gossip.Address{Serial: 1}); err != nil {
		w.t.Fatal(err)
	}
	return p
}

func hasLink(director *gossip.Node, agent string) bool {
	return slices.ContainsFunc(director.Members(), func(m gossip.Member) bool { return m.Name == agent && m.State == gossip.MemberAlive })
}

func TestALinkedAgentFindsADirectorAtTheAddressThatItAnnounces(t *testing.T) {
	t.Parallel()
	l := newLive(t)
	ns1, ns2 := l.start(l.options("ns1")), l.start(l.options("ns2"))
	rhumbtest.Eventually(t, within, func() bool {
		return ns2.PublishAddress(gossip.Address{}) == nil && ns1.Addresses()["ns2"].Gossip == ns2.Addrs()[0]
	}, "ns1 has the address of ns2")
	l.start(l.linked("eu-west/a", new(atomic.Int64), ns1))
	rhumbtest.Eventually(t, within, func() bool { return hasLink(ns2, "eu-west/a") }, "the agent links to ns2")
}

func TestARevokedDirectorHasNoAddress(t *testing.T) {
	withCluster(t, func(w *cluster) {
		ns1 := w.announcing("ns1")
		w.announcing("ns2")
		w.until(converge, "the address arrives", func() bool { return ns1.Addresses()["ns2"].Gossip == w.addrs["ns2"] })
		w.revokeOperator(ns1, w.identity("ns2"))
		if got := ns1.Addresses(); len(got) > 0 {
			t.Errorf("the addresses are %v", got)
		}
	})
}

func TestLinksReload(t *testing.T) {
	t.Parallel()
	l := newLive(t)
	ns1, ns2 := l.start(l.options("ns1")), l.start(l.options("ns2"))
	before := l.linked("eu-west/a", new(atomic.Int64), ns1)
	agent := l.start(before)
	rhumbtest.Eventually(t, within, func() bool { return hasLink(ns1, "eu-west/a") }, "the agent links")
	after := before
	after.Links = []string{ns2.Addrs()[0].String()}
	if fixed, err := before.Fixed(&after), agent.Reload(&after); err != nil || len(fixed) > 0 {
		t.Fatal(fixed, err)
	}
	rhumbtest.Eventually(t, within, func() bool { return hasLink(ns2, "eu-west/a") && !hasLink(ns1, "eu-west/a") }, "the link moves")
}

func TestSeedsReload(t *testing.T) {
	withCluster(t, func(w *cluster) {
		ns1 := w.add("ns1", nil)
		var o gossip.Options
		ns2 := w.add("ns2", func(own *gossip.Options) {
			own.Seeds = nil
			o = *own
		})
		advance(time.Minute)
		o.Seeds = gossip.StaticSeeds(seedAddr.String())
		if state, err := ns1.state("ns2"), ns2.Reload(&o); err != nil || state == gossip.MemberAlive {
			t.Fatal(state, err)
		}
		w.until(converge, "the new seed is joined", func() bool { return ns1.state("ns2") == gossip.MemberAlive })
	})
}
