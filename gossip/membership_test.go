package gossip_test

import (
	"bytes"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip"
)

// TestLeaveAndDeath are told apart, and who left is not looked for.
func TestLeaveAndDeath(t *testing.T) {
	withCluster(t, func(w *cluster) {
		d := w.add("d1", nil)
		w.agent("eu-west/a")
		w.agent("us-east/a")
		w.until(10*time.Second, "all are members", func() bool { return d.alive() == 3 })
		advance(20 * time.Second) // new members exchange state a few times
		w.leave("eu-west/a")
		w.until(2*time.Second, "the leave is known", func() bool { return d.state("eu-west/a") == gossip.MemberLeft })
		advance(time.Second)
		tried := d.metric("rhumb_gossip_joins_total")
		advance(time.Minute)
		if more := d.metric("rhumb_gossip_joins_total") - tried; more > 0 {
			t.Errorf("%v attempts to join a member that left", more)
		}
		w.kill("us-east/a")
		w.until(30*time.Second, "the death is known", func() bool { return d.state("us-east/a") == gossip.MemberDead })
		tried = d.metric("rhumb_gossip_joins_total")
		advance(time.Minute)
		if more := d.metric("rhumb_gossip_joins_total") - tried; more < 20 {
			t.Errorf("%v attempts in a minute to join a member that died, want one each 2 to 3 s", more)
		}
		if n := len(d.Snapshot().Reports); n != 2 {
			t.Errorf("%d statuses known, want both", n)
		}
		if got := d.metric("rhumb_gossip_members", "role=agent", "state=left"); got != 1 {
			t.Errorf("the metric has %v agents that left", got)
		}
		w.agent("us-east/a")
		w.until(10*time.Second, "it is back", func() bool { return d.state("us-east/a") == gossip.MemberAlive })
	})
}

// TestForget: after Options.Forget an agent that was not heard of is gone, and a
// recording of it stays without effect.
func TestForget(t *testing.T) {
	withCluster(t, func(w *cluster) {
		d := w.add("d1", func(o *gossip.Options) { o.Forget = 10 * time.Minute })
		w.agent("eu-west/a")
		w.until(10*time.Second, "it is known", func() bool { return d.fresh(time.Second, "eu-west/a") })
		w.kill("eu-west/a")
		advance(9 * time.Minute)
		if len(d.Snapshot().Reports) != 1 {
			t.Error("forgotten too early")
		}
		advance(3 * time.Minute)
		if n := len(d.Snapshot().Reports); n != 0 {
			t.Errorf("%d statuses after they were to be forgotten", n)
		}
		if s := d.state("eu-west/a"); s != "unknown" {
			t.Errorf("the member is %s", s)
		}
	})
}

// TestTwoOfOneName: the second process of a name is refused, and both it and the others say
// so, once and not each time that they notice.
func TestTwoOfOneName(t *testing.T) {
	withCluster(t, func(w *cluster) {
		var heard, own bytes.Buffer
		logTo := func(b *bytes.Buffer) func(*gossip.Options) {
			return func(o *gossip.Options) { o.Logger = slog.New(slog.NewTextHandler(b, nil)) }
		}
		ns1 := w.add("ns1", logTo(&heard))
		first := w.add("eu/a", nil)
		w.until(time.Minute, "the first is a member", func() bool { return ns1.state("eu/a") == gossip.MemberAlive })
		at := w.addrs["eu/a"]
		w.addrs["eu/a"] = netip.MustParseAddrPort("10.0.0.9:7946")
		second := w.add("eu/a", logTo(&own))
		advance(45 * time.Second)
		for _, m := range ns1.Members() {
			if m.Name == "eu/a" && m.Addr != at {
				t.Errorf("the member is at %s, want the first one's %s", m.Addr, at)
			}
		}
		for _, p := range []*proc{ns1, second, first} {
			p.stop()
			<-p.ended
		}
		advance(time.Minute) // memberlist may still have a word to log
		const want = `name=eu/a first=10.0.0.2:7946 second=10.0.0.9:7946`
		for who, said := range map[string]string{"the director": heard.String(), "the second": own.String()} {
			if strings.Count(said, want) != 1 || strings.Contains(said, "Conflicting") {
				t.Errorf("%s does not say once %q:\n%s", who, want, said)
			}
		}
	})
}

// TestNamesakeLeaves: the goodbye of a second process of a name is not the first one's, which
// goes on and is told what concerns it.
func TestNamesakeLeaves(t *testing.T) {
	withCluster(t, func(w *cluster) {
		ns1 := w.add("ns1", nil)
		w.add("ns2", nil)
		w.agent("us/a")
		w.agent("ap/a")
		first := w.agent("eu/a")
		w.until(time.Minute, "the first is a member", func() bool { return ns1.state("eu/a") == gossip.MemberAlive })
		at := w.addrs["eu/a"]
		w.addrs["eu/a"] = netip.MustParseAddrPort("10.0.0.9:7946")
		second := w.add("eu/a", nil)
		advance(20 * time.Second) // newcomers exchange state all the time
		second.stop()
		<-second.ended
		w.procs["eu/a"], w.addrs["eu/a"] = first, at
		advance(7 * time.Second) // 2 s in which a word may come late, 0.5 s to the next, 3 s to the next look for who is missing
		for range 60 {
			if s := ns1.state("eu/a"); s != gossip.MemberAlive {
				t.Fatalf("the first is %s", s)
			}
			advance(time.Second)
		}
	})
}
