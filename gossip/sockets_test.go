package gossip_test

import (
	"bytes"
	"context"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/sockets"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/loopback"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// within bounds waiting on a loaded machine.
const within = 30 * time.Second

// live is a fleet on real sockets.
type live struct {
	t     *testing.T
	fleet *fleet.Authority
	seed  string
}

func newLive(t *testing.T) *live {
	t.Helper()
	a, err := fleet.NewAuthority("live", time.Now(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	return &live{t: t, fleet: a}
}

func (l *live) options(member string) gossip.Options {
	l.t.Helper()
	name, _, agent := strings.Cut(member, "/")
	r := fleet.Request{Role: fleet.RoleDirector, Name: name}
	if agent {
		r.Role, r.Grant.Endpoints = fleet.RoleRegion, []core.Endpoint{endpointOf(name)}
	}
	id, err := l.fleet.Issue(r, time.Now())
	if err != nil {
		l.t.Fatal(err)
	}
	o := gossip.DefaultOptions()
	o.Name, o.Identity, o.Roots = member, id, fleet.NewRoots(l.fleet)
	o.Bind = netip.MustParseAddrPort("127.0.0.1:0")
	o.Keys, o.Label = [][]byte{gossipKey}, "live"
	if l.seed != "" {
		o.Seeds = gossip.StaticSeeds(l.seed)
	}
	return o
}

// start runs a member until the test ends.
func (l *live) start(o gossip.Options) *gossip.Node {
	l.t.Helper()
	n, err := gossip.New(o)
	if err != nil {
		l.t.Fatal(err)
	}
	l.run(n)
	return n
}

// startServing is like start for an agent that serves queries from directors.
func (l *live) startServing(o gossip.Options) (*gossip.Node, net.Listener) {
	l.t.Helper()
	n, err := gossip.New(o)
	if err != nil {
		l.t.Fatal(err)
	}
	serve := n.Serve(fleet.RoleDirector)
	l.t.Cleanup(func() { _ = serve.Close() })
	l.run(n)
	return n, serve
}

func (l *live) run(n *gossip.Node) {
	if l.seed == "" {
		l.seed = n.Addrs()[0].String()
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- n.Run(ctx) }()
	l.t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			l.t.Error(err)
		}
	})
}

// publish renews an agent's status until the test ends.
func (l *live) publish(n *gossip.Node, member string) {
	stop, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		tick := time.NewTicker(200 * time.Millisecond)
		defer tick.Stop()
		for {
			if err := n.PublishStatus(statusOf(member, 1)); err != nil {
				l.t.Error(err)
			}
			select {
			case <-tick.C:
			case <-stop:
				return
			}
		}
	}()
	l.t.Cleanup(func() { close(stop); <-ended })
}

func hasFreshStatus(n *gossip.Node, agent core.AgentID, freshFor time.Duration) bool {
	for _, r := range n.Snapshot().Reports {
		if r.Status.Agent == agent {
			return r.Age(time.Now()) < freshFor
		}
	}
	return false
}

func TestLoopback(t *testing.T) {
	t.Parallel()
	l := newLive(t)
	d1 := l.start(l.options("d1"))
	six := l.options("d2")
	six.Bind = netip.MustParseAddrPort("127.0.0.2:0")
	d2 := l.start(six)
	a := l.start(l.options("eu-west/a"))
	l.publish(a, "eu-west/a")
	rhumbtest.Eventually(t, within, func() bool {
		return hasFreshStatus(d1, "eu-west/a", time.Second) && hasFreshStatus(d2, "eu-west/a", time.Second) && len(d1.Members()) == 3
	}, "both directors have a fresh status")
	select {
	case <-d1.Changes():
	case <-time.After(within):
		t.Error("Changes was not signaled")
	}

	// Peers with a different key, no key or a different label cannot join.
	strangers := map[string]*gossip.Node{}
	tries := map[string]*atomic.Int32{}
	for name, change := range map[string]func(*gossip.Options){
		"key":       func(o *gossip.Options) { o.Keys = [][]byte{bytes.Repeat([]byte{8}, 32)} },
		"plaintext": func(o *gossip.Options) { o.Keys, o.AllowPlaintext = nil, true },
		"label":     func(o *gossip.Options) { o.Label = "other" },
	} {
		o := l.options("d3")
		change(&o)
		count := &atomic.Int32{}
		o.Seeds = func() []string { count.Add(1); return []string{l.seed} }
		strangers[name], tries[name] = l.start(o), count
	}
	for name, outside := range strangers {
		rhumbtest.Eventually(t, within, func() bool { return tries[name].Load() >= 2 }, "a second attempt to join with another "+name)
		if n := len(outside.Members()); n != 1 {
			t.Errorf("with another %s an outsider sees %d members", name, n)
		}
	}
	if n := len(d1.Members()); n != 3 {
		t.Errorf("%d members after strangers knocked, want 3", n)
	}
}

// Kill frees the port immediately, and New reports a port in use.
func TestKillFreesThePort(t *testing.T) {
	l := newLive(t)
	first := l.options("d1")
	first.Bind = netip.MustParseAddrPort(loopback.AnyPort())
	n := l.start(first)
	o := l.options("d2")
	o.Bind = n.Addrs()[0]
	if _, err := gossip.New(o); err == nil || !strings.Contains(err.Error(), o.Bind.String()) {
		t.Errorf("bound %s twice: %v", o.Bind, err)
	}
	n.Kill()
	again, err := gossip.New(o)
	if err != nil {
		t.Fatalf("after Kill: %v", err)
	}
	again.Kill() // never run
	if err := again.Run(context.Background()); err != nil {
		t.Errorf("run of a killed node: %v", err)
	}
}

func TestIPv6(t *testing.T) {
	probe, err := (&net.ListenConfig{}).Listen(context.Background(), "tcp", "[::1]:0")
	if err != nil {
		t.Skipf("no IPv6 here: %v", err)
	}
	if err := probe.Close(); err != nil {
		t.Fatal(err)
	}
	l := newLive(t)
	o := l.options("d1")
	o.Bind = netip.MustParseAddrPort("[::1]:0")
	d := l.start(o)
	o = l.options("eu-west/a")
	o.Bind = netip.MustParseAddrPort("[::1]:0")
	a := l.start(o)
	l.publish(a, "eu-west/a")
	rhumbtest.Eventually(t, within, func() bool { return hasFreshStatus(d, "eu-west/a", time.Second) }, "a status over IPv6")
}

// TestImpairedLink applies delay, loss and a partition, then heals the link.
func TestImpairedLink(t *testing.T) {
	t.Parallel()
	l := newLive(t)
	d := l.start(l.options("d1"))
	var link atomic.Value
	link.Store(sockets.Impairment{Delay: 20 * time.Millisecond, Loss: 100})
	o := l.options("eu-west/a")
	o.Bind = netip.MustParseAddrPort("127.0.0.2:0")
	o.Impair = func(netip.Addr) sockets.Impairment { return link.Load().(sockets.Impairment) }
	a := l.start(o)
	l.publish(a, "eu-west/a")
	rhumbtest.Eventually(t, within, func() bool { return hasFreshStatus(d, "eu-west/a", time.Second) }, "a status over a lossy link")
	link.Store(sockets.Impairment{Cut: true})
	rhumbtest.Eventually(t, within, func() bool { return !hasFreshStatus(d, "eu-west/a", 3*time.Second) }, "the status ages over a cut link")
	link.Store(sockets.Impairment{})
	rhumbtest.Eventually(t, within, func() bool { return hasFreshStatus(d, "eu-west/a", time.Second) }, "a fresh status after the cut")
}

// Seed host names are resolved.
func TestSeedByName(t *testing.T) {
	l := newLive(t)
	d := l.start(l.options("d1"))
	o := l.options("d2")
	port := d.Addrs()[0].Port()
	o.Seeds = func() []string {
		return []string{"nonsense", netip.AddrPortFrom(netip.IPv4Unspecified(), port).String(), hostPort("localhost", port)}
	}
	d2 := l.start(o)
	rhumbtest.Eventually(t, within, func() bool { return len(d2.Members()) == 2 }, "a member found by name")
}

func hostPort(host string, port uint16) string {
	return net.JoinHostPort(host, strconv.Itoa(int(port)))
}
