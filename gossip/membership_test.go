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

// Leaves are distinguished from failures, and members that left are not rejoined.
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
		w.until(10*time.Second, "the member rejoins", func() bool { return d.state("us-east/a") == gossip.MemberAlive })
	})
}

// A silent agent's status is dropped after Options.Forget and cannot be replayed.
func TestForget(t *testing.T) {
	withCluster(t, func(w *cluster) {
		d := w.add("d1", func(o *gossip.Options) { o.Forget = 10 * time.Minute })
		w.agent("eu-west/a")
		w.until(10*time.Second, "the agent's status arrives", func() bool { return d.fresh(time.Second, "eu-west/a") })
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

// A second process with the same name is refused, and each side logs the conflict once.
func TestDuplicateMemberName(t *testing.T) {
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
		advance(time.Minute) // let memberlist finish logging
		const want = `name=eu/a first=10.0.0.2:7946 second=10.0.0.9:7946`
		for who, said := range map[string]string{"the director": heard.String(), "the second": own.String()} {
			if strings.Count(said, want) != 1 || strings.Contains(said, "Conflicting") {
				t.Errorf("%s did not log %q exactly once:\n%s", who, want, said)
			}
		}
	})
}

// When a duplicate of a member leaves, the original keeps receiving records.
func TestDuplicateMemberLeaves(t *testing.T) {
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
		advance(7 * time.Second) // 2 s leave grace, 0.5 s to the next heartbeat, 3 s to the next rejoin round
		for range 60 {
			if s := ns1.state("eu/a"); s != gossip.MemberAlive {
				t.Fatalf("the first is %s", s)
			}
			advance(time.Second)
		}
	})
}
