// Package members runs real gossip nodes in virtual time, on an in-memory network with cloud
// region latencies. Its tests measure status age, bandwidth and false failure detections, and
// the engine's gossip model is validated against it.
package members

import (
	"bytes"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rhumb-lb/rhumb/director/geo/places"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/gossiptest"
	"github.com/rhumb-lb/rhumb/gossip/ring"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/simulations/engine/network"
)

// Options describes a fleet.
type Options struct {
	// Regions holds cloud region codes, like "aws/eu-west-1". Agents are assigned to them
	// round-robin.
	Regions []string
	Agents  int
	// Directors holds the location of each director.
	Directors []string
	// Matrix names a file of RTTs for [network.ReadMatrix]. Missing pairs are estimated from
	// distance.
	Matrix string
	Seed   uint64
}

// Fleet is a running set of gossip members.
type Fleet struct {
	Net               *gossiptest.Network
	Directors, Agents []*Member

	t     *testing.T
	ca    *fleet.Authority
	began time.Time
	ids   map[string]*fleet.Identity
	ctx   context.Context //nolint:containedctx // bounds the lifetime of all members
	all   sync.WaitGroup
}

// Member is one process of a fleet.
type Member struct {
	*gossip.Node
	Name   string
	Region core.RegionID // set for agents
	Place  *gossiptest.Transport

	endpoint core.Endpoint
	draining atomic.Bool
	changed  chan struct{} // signals that draining has changed; has capacity 1
}

// Run starts a fleet in virtual time, calls f and stops the fleet.
func Run(t *testing.T, o Options, f func(*Fleet)) {
	t.Helper()
	virtualtime.Test(t, func(t *testing.T) {
		ca, err := fleet.NewAuthority("test", time.Now(), 365*24*time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(context.Background())
		w := &Fleet{Net: gossiptest.NewNetwork(o.Seed), t: t, ca: ca, began: time.Now(), ids: map[string]*fleet.Identity{}, ctx: ctx}
		defer func() {
			cancel()
			w.all.Wait()
			Pass(time.Minute) // let memberlist's goroutines exit
		}()
		w.connect(&o)
		for i := range o.Directors {
			w.director(i)
		}
		for i := range o.Agents {
			w.agent(len(o.Directors)+i, core.RegionID(fmt.Sprintf("r%d", i%len(o.Regions))))
		}
		f(w)
	})
}

// Pass advances virtual time and waits until all goroutines are idle.
func Pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// zoneDelay is the one-way delay between zones of one cloud region.
const zoneDelay = 500 * time.Microsecond

// connect sets the network delays between members from their locations.
func (w *Fleet) connect(o *Options) {
	w.t.Helper()
	measured, err := network.ReadMatrix(o.Matrix)
	if err != nil {
		w.t.Fatal(err)
	}
	var locations []network.Spot
	for _, code := range slices.Concat(o.Directors, o.Regions) {
		at, err := places.Lookup(code)
		if err != nil {
			w.t.Fatal(err)
		}
		locations = append(locations, network.Spot{At: at, Known: true, Code: code})
	}
	rtts := network.New(network.Options{Measured: measured, Regions: locations}).Peers
	spot := func(a netip.AddrPort) int {
		b := a.Addr().As4()
		i := int(b[2])<<8 + int(b[3]) - 1
		if i < len(o.Directors) {
			return i
		}
		return len(o.Directors) + (i-len(o.Directors))%len(o.Regions)
	}
	w.Net.Delay(func(from, to netip.AddrPort) time.Duration {
		a, b := spot(from), spot(to)
		if locations[a].Code == locations[b].Code {
			return zoneDelay
		}
		return rtts[a][b] / 2
	})
}

// addr returns the address of member i.
func addr(i int) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, byte((i + 1) >> 8), byte(i + 1)}), 7946)
}

func (w *Fleet) director(i int) {
	w.t.Helper()
	m := &Member{Name: fmt.Sprintf("ns%d", i+1)}
	w.start(m, i, fleet.Request{Role: fleet.RoleDirector, Name: m.Name})
	w.Directors = append(w.Directors, m)
	w.all.Go(func() { w.publishPlans(m) })
}

// publishPlans publishes planner state every second, like a real director. If a member were silent
// for longer, its peers would assume that it had been partitioned and send it the full state.
func (w *Fleet) publishPlans(m *Member) {
	for range wakeup.Every(w.ctx, time.Second) {
		r := gossip.Record{Kind: wire.Kind_CONTROL, Payload: make([]byte, 500), Audience: gossip.Audience{Role: gossip.RoleDirector}}
		if err := m.Publish(r); err != nil {
			w.t.Errorf("publish the plan of %s: %v", m.Name, err)
		}
	}
}

func (w *Fleet) agent(i int, region core.RegionID) {
	w.t.Helper()
	m := &Member{Name: fmt.Sprintf("%s/a%d", region, i), Region: region, changed: make(chan struct{}, 1)}
	m.endpoint = core.Endpoint{Scheme: "https", Host: string(region) + ".example.com", Port: 443, Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}
	w.start(m, i, fleet.Request{Role: fleet.RoleRegion, Name: string(region), Grant: fleet.Grant{Endpoints: []core.Endpoint{m.endpoint}}})
	w.Agents = append(w.Agents, m)
	w.all.Go(func() { w.publishStatuses(m) })
}

// start starts a member. Agents of one region share a certificate.
func (w *Fleet) start(m *Member, i int, r fleet.Request) {
	w.t.Helper()
	id := w.ids[r.Name]
	if id == nil {
		var err error
		if id, err = w.ca.Issue(r, time.Now()); err != nil {
			w.t.Fatal(err)
		}
		w.ids[r.Name] = id
	}
	o := gossip.DefaultOptions()
	o.Name, o.Identity, o.Roots, o.Label = m.Name, id, fleet.NewRoots(w.ca), "test"
	o.Keys = [][]byte{bytes.Repeat([]byte{7}, ring.Size)}
	m.Place = w.Net.Transport(addr(i))
	o.Transport, o.Seeds = m.Place, gossip.StaticSeeds(addr(0).String())
	var err error
	if m.Node, err = gossip.New(o); err != nil {
		w.t.Fatal(err)
	}
	w.all.Go(func() {
		if err := m.Run(w.ctx); err != nil {
			w.t.Errorf("run %s: %v", m.Name, err)
		}
	})
}

// publishStatuses publishes an agent's status every [core.StatusEvery] and on change, like a
// real agent. It stores the publication time in the otherwise unused TTFT field, where [Fleet.Said]
// reads it.
func (w *Fleet) publishStatuses(m *Member) {
	tick := time.NewTicker(core.StatusEvery)
	defer tick.Stop()
	for {
		s := core.Status{Region: m.Region, Endpoints: []core.Endpoint{m.endpoint}, Draining: m.draining.Load()}
		for _, name := range []core.ModelName{"llama", "mistral", "qwen"} {
			s.Models = append(s.Models, core.ModelStatus{
				Name: name, Slots: core.Slots(64), SlotsSource: core.SlotsConfigured, InFlight: 40, Queued: 2,
				TTFT: core.Micros(time.Since(w.began) / time.Microsecond), Arrivals: 1e6, Completions: 1e6,
			})
		}
		if err := m.PublishStatus(s); err != nil {
			w.t.Errorf("publish status of %s: %v", m.Name, err)
		}
		select {
		case <-w.ctx.Done():
			return
		case <-m.changed:
		case <-tick.C:
		}
	}
}

// Said returns the time at which a status was published. It is exact for the first hour of a run;
// later times overflow the TTFT field that carries them.
func (w *Fleet) Said(s *core.Status) time.Time { return w.began.Add(s.Models[0].TTFT.Duration()) }

// Drain sets the agent's draining flag and publishes its status.
func (m *Member) Drain(on bool) {
	m.draining.Store(on)
	wakeup.Notify(m.changed)
}

// Of returns the latest report that m has received from agent. The report's Status is nil if there
// is none.
func (m *Member) Of(agent *Member) core.Report {
	for _, r := range m.Snapshot().Reports {
		if r.Status.Agent == core.AgentID(agent.Name) {
			return r
		}
	}
	return core.Report{}
}

// Settle waits until all members see each other alive and every director has every agent's
// status.
func (w *Fleet) Settle() {
	w.t.Helper()
	all := slices.Concat(w.Directors, w.Agents)
	lacksMember := func(m *Member) bool {
		alive := slices.DeleteFunc(m.Members(), func(x gossip.Member) bool { return x.State != gossip.MemberAlive })
		return len(alive) != len(all)
	}
	lacksStatus := func(d *Member) bool { return len(d.Snapshot().Reports) != len(w.Agents) }
	for range 120 {
		if !slices.ContainsFunc(all, lacksMember) && !slices.ContainsFunc(w.Directors, lacksStatus) {
			return
		}
		Pass(time.Second)
	}
	w.t.Fatal("membership did not converge within two minutes")
}
