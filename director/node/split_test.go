package node

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/clientstats"
	"github.com/rhumb-lb/rhumb/director/controller"
	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/gossiptest"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

// halves runs directors and regions on an in-memory network. It omits their servers, whose sockets would block
// virtual time.
type halves struct {
	t     *testing.T
	net   *gossiptest.Network
	fleet *fleet.Authority
	addrs map[string]netip.AddrPort // guarded by mu
	sides map[string]int            // partition of each member; guarded by mu
	mu    sync.Mutex
	ctx   context.Context //nolint:containedctx // of all that runs
	all   sync.WaitGroup
}

func inHalves(t *testing.T, f func(h *halves)) {
	t.Helper()
	virtualtime.Test(t, func(t *testing.T) {
		a, err := fleet.NewAuthority("test", time.Now(), 365*24*time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(context.Background())
		h := &halves{t: t, net: gossiptest.NewNetwork(1), fleet: a, addrs: map[string]netip.AddrPort{}, ctx: ctx}
		defer func() {
			cancel()
			h.all.Wait()
			<-time.After(time.Minute) // memberlist's own goroutines end
			synctest.Wait()
		}()
		f(h)
	})
}

// member makes a member of gossip that is not run yet.
func (h *halves) member(name string, r fleet.Request, heard func(gossip.Received)) *gossip.Node {
	h.t.Helper()
	id, err := h.fleet.Issue(r, time.Now())
	if err != nil {
		h.t.Fatal(err)
	}
	h.mu.Lock()
	addr := netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(1 + len(h.addrs))}), 7946)
	h.addrs[r.Name] = addr
	h.mu.Unlock()
	o := gossip.DefaultOptions()
	o.Name, o.Identity, o.Roots, o.AllowPlaintext, o.OnRecord = name, id, fleet.NewRoots(h.fleet), true, heard
	o.Transport, o.Seeds = h.net.Transport(addr), gossip.StaticSeeds("10.0.0.1:7946")
	n, err := gossip.New(o)
	if err != nil {
		h.t.Fatal(err)
	}
	return n
}

func (h *halves) run(what func(context.Context) error) {
	h.all.Go(func() {
		if err := what(h.ctx); err != nil {
			h.t.Error(err)
		}
	})
}

// earth is shared because loading it is slow.
var earth = sync.OnceValues(geo.Default)

func (h *halves) director(name string) *Node {
	h.t.Helper()
	earth, err := earth()
	if err != nil {
		h.t.Fatal(err)
	}
	n := &Node{
		opts: Options{Now: time.Now}, log: slog.New(slog.DiscardHandler),
		wake: make(chan struct{}, 1), planned: make(chan struct{}, 1), changed: make(chan struct{}, 1),
	}
	n.gossip = h.member(name, fleet.Request{Role: fleet.RoleDirector, Name: name}, n.handleRecord)
	set := &settings{name: name, geo: earth, ttl: 20 * time.Second}
	n.loop = &planLoop{
		controller: controller.New(set.controllerSettings(), director.Control{}), snapshot: n.gossip.Snapshot, followers: n.gossip.Followers, synced: n.gossip.Synced, complete: n.gossip.Complete,
		probes: func() []director.Probe { return h.probes(name) }, surveyed: func() *clientstats.Result { return nil }, overrides: n.gossip.Overrides, measured: func() controller.Measured { return controller.Measured{Trips: n.gossip.Trips()} }, set: set,
		log: n.log, metrics: newMetrics(prometheus.NewRegistry()), labels: newLabels(nil, nil), onPlan: n.onPlan,
	}
	n.loop.decided = n.loop.controller.Decided
	h.run(n.gossip.Run)
	h.run(func(ctx context.Context) error { return n.loop.run(ctx, n.wake, n.gossip.Changes(), time.Now) })
	return n
}

// probes succeed within a partition.
func (h *halves) probes(from string) (out []director.Probe) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for to := range h.addrs {
		p := director.Probe{Region: core.RegionID(to), Ever: true, Answered: 9}
		if h.sides[from] != h.sides[to] {
			p.Answered, p.Failed = 0, 9
		}
		out = append(out, p)
	}
	return out
}

// region serves models at the given numbers of requests a second; one that is not asked
// for is named with 0.
func (h *halves) region(name string, at core.Location, rates map[core.ModelName]uint64) {
	e := core.Endpoint{Scheme: "https", Host: name + ".example.com", Port: 443, Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}
	n := h.member(name+"/a", fleet.Request{Role: fleet.RoleRegion, Name: name, Grant: fleet.Grant{Endpoints: []core.Endpoint{e}}}, nil)
	h.run(n.Run)
	h.run(func(ctx context.Context) error {
		tick := time.NewTicker(500 * time.Millisecond)
		defer tick.Stop()
		for half := uint64(1); ctx.Err() == nil; half++ {
			s := core.Status{Region: core.RegionID(name), Location: at, Endpoints: []core.Endpoint{e}}
			for _, m := range []core.ModelName{"llama", "mistral"} {
				if rate, has := rates[m]; has {
					status := serves(m, 24, 10)
					status.Arrivals = half * rate / 2
					s.Models = append(s.Models, status)
				}
			}
			if err := n.PublishStatus(s); err != nil {
				return err
			}
			select {
			case <-ctx.Done():
			case <-tick.C:
			}
		}
		return nil
	})
}

// split cuts some members off from the others; without any it heals.
func (h *halves) split(names ...string) { h.cut(false, names) }

// cut partitions the members, putting unlisted ones on an extra side. With oneWay, packets from later sides still
// pass.
func (h *halves) cut(oneWay bool, sides ...[]string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.sides = map[string]int{}
	at := map[netip.AddrPort]int{}
	for i, names := range sides {
		for _, n := range names {
			h.sides[n], at[h.addrs[n]] = i+1, i+1
		}
	}
	h.net.Cut(func(from, to netip.AddrPort) bool { return at[from] < at[to] || at[from] > at[to] && !oneWay })
}

// advanceTime advances virtual time.
func advanceTime(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// TestPlansAfterSplit checks that directors converge within five seconds after a two-minute partition. The sides
// see different mixes of models.
func TestPlansAfterSplit(t *testing.T) {
	inHalves(t, func(h *halves) {
		ns1, ns2, ns3 := h.director("ns1"), h.director("ns2"), h.director("ns3")
		h.region("eu-west", dublin, map[core.ModelName]uint64{"llama": 100, "mistral": 0})
		h.region("us-east", virginia, map[core.ModelName]uint64{"llama": 80, "mistral": 20})
		h.region("ap-northeast", tokyo, map[core.ModelName]uint64{"llama": 0})
		tables := func() string {
			return fmt.Sprintf("%016x %016x %016x", ns1.Table().Hash, ns2.Table().Hash, ns3.Table().Hash)
		}
		same := func() bool {
			return ns1.Table().Hash == ns2.Table().Hash && ns2.Table().Hash == ns3.Table().Hash && len(ns1.Table().Regions) == 3
		}
		advanceTime(10 * time.Second)
		if !same() {
			t.Fatalf("before all: %s", tables())
		}
		h.split("ns1", "eu-west")
		advanceTime(2 * time.Minute)
		if same() {
			t.Fatal("the halves plan the same: this shows nothing")
		}
		h.split()
		advanceTime(5 * time.Second)
		for range 20 {
			if !same() {
				t.Fatalf("5 s after the heal: %s; they follow %v and %v", tables(), ns1.loop.state.Load().control.Common, ns2.loop.state.Load().control.Common)
			}
			advanceTime(250 * time.Millisecond)
		}
	})
}
