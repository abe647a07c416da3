// Package members is the gossip of a whole fleet in virtual time: real members, on a
// network in memory that has the delays between cloud regions. Its tests measure how old
// what directors know is, what that costs, and whether anybody is taken for dead who is
// not; the engine of drills is held against it.
package members

import (
	"bytes"
	"context"
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rhumb-lb/rhumb/director/geo/places"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/gossiptest"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/simulations/engine/network"
)

// Options are what a fleet is made from.
type Options struct {
	// Regions are codes of cloud regions, as "aws/eu-west-1". The agents are spread over
	// them in turn.
	Regions []string
	Agents  int
	// Directors are where one director each is.
	Directors []string
	// Matrix is a file of measured round trips, as [network.ReadMatrix] reads it. What it
	// does not have is estimated by distance.
	Matrix string
	Seed   uint64
}

// Fleet is a fleet that runs.
type Fleet struct {
	Net               *gossiptest.Network
	Directors, Agents []*Member

	t     *testing.T
	ca    *fleet.Authority
	began time.Time
	ids   map[string]*fleet.Identity
	ctx   context.Context //nolint:containedctx // of all that runs
	all   sync.WaitGroup
}

// Member is one process of a fleet.
type Member struct {
	*gossip.Node
	Name   string
	Region regions.ID // of an agent
	Place  *gossiptest.Transport

	endpoint regions.Endpoint
	draining atomic.Bool
	news     chan struct{} // capacity 1: draining has changed
}

// Run runs a fleet in virtual time and ends it after f.
func Run(t *testing.T, o Options, f func(*Fleet)) {
	t.Helper()
	gossiptest.InBubble(t, func(t *testing.T) {
		ca, err := fleet.NewAuthority("test", time.Now(), 365*24*time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(context.Background())
		w := &Fleet{Net: gossiptest.NewNetwork(o.Seed), t: t, ca: ca, began: time.Now(), ids: map[string]*fleet.Identity{}, ctx: ctx}
		defer func() {
			cancel()
			w.all.Wait()
			Pass(time.Minute) // memberlist's own goroutines end
		}()
		w.connect(&o)
		for i := range o.Directors {
			w.director(i)
		}
		for i := range o.Agents {
			w.agent(len(o.Directors)+i, regions.ID(fmt.Sprintf("r%d", i%len(o.Regions))))
		}
		f(w)
	})
}

// Pass lets virtual time pass.
func Pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// nearby is the way between two members of one place: of one cloud region's zones.
const nearby = 500 * time.Microsecond

// connect lays the network: who is where, and how far that is.
func (w *Fleet) connect(o *Options) {
	w.t.Helper()
	measured, err := network.ReadMatrix(o.Matrix)
	if err != nil {
		w.t.Fatal(err)
	}
	var spots []network.Spot
	for _, code := range append(append([]string{}, o.Directors...), o.Regions...) {
		at, err := places.Lookup(code)
		if err != nil {
			w.t.Fatal(err)
		}
		spots = append(spots, network.Spot{At: at, Known: true, Code: code})
	}
	trips := network.New(network.Options{Measured: measured, Regions: spots}).Peers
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
		if spots[a].Code == spots[b].Code {
			return nearby
		}
		return trips[a][b] / 2
	})
}

// addr is where a member is, by its number.
func addr(i int) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, byte((i + 1) >> 8), byte(i + 1)}), 7946)
}

func (w *Fleet) director(i int) {
	w.t.Helper()
	m := &Member{Name: fmt.Sprintf("ns%d", i+1)}
	w.start(m, i, fleet.Request{Role: fleet.RoleDirector, Name: m.Name})
	w.Directors = append(w.Directors, m)
	w.all.Go(func() { w.plan(m) })
}

// plan has a director tell the others of its plan each second, as the real one does: who is
// silent for longer counts as back from a cut, and is told everything.
func (w *Fleet) plan(m *Member) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		r := gossip.Record{Kind: wire.Kind_CONTROL, Payload: make([]byte, 500), Audience: gossip.Audience{Role: gossip.RoleDirector}}
		if err := m.Publish(r); err != nil {
			w.t.Errorf("publish the plan of %s: %v", m.Name, err)
		}
		select {
		case <-w.ctx.Done():
			return
		case <-tick.C:
		}
	}
}

func (w *Fleet) agent(i int, region regions.ID) {
	w.t.Helper()
	m := &Member{Name: fmt.Sprintf("%s/a%d", region, i), Region: region, news: make(chan struct{}, 1)}
	m.endpoint = regions.Endpoint{Scheme: "https", Host: string(region) + ".example.com", Port: 443, Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}
	w.start(m, i, fleet.Request{Role: fleet.RoleRegion, Name: string(region), Grant: fleet.Grant{Endpoints: []regions.Endpoint{m.endpoint}}})
	w.Agents = append(w.Agents, m)
	w.all.Go(func() { w.speak(m) })
}

// start starts a member. Those of one region share its certificate.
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
	o.Keys = [][]byte{bytes.Repeat([]byte{7}, gossip.KeySize)}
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

// speak renews an agent's status as the real one does: every [regions.StatusEvery], and at
// once when something changes. Its figures say when that was; see [Fleet.Said].
func (w *Fleet) speak(m *Member) {
	tick := time.NewTicker(regions.StatusEvery)
	defer tick.Stop()
	for {
		s := regions.Status{Region: m.Region, Endpoints: []regions.Endpoint{m.endpoint}, Draining: m.draining.Load()}
		for _, name := range []regions.ModelName{"llama", "mistral", "qwen"} {
			s.Models = append(s.Models, regions.ModelStatus{
				Name: name, Slots: regions.Slots(64), SlotsSource: regions.SlotsConfigured, InFlight: 40, Queued: 2,
				TTFT: regions.Micros(time.Since(w.began) / time.Microsecond), Arrivals: 1e6, Completions: 1e6,
			})
		}
		if err := m.PublishStatus(s); err != nil {
			w.t.Errorf("publish status of %s: %v", m.Name, err)
		}
		select {
		case <-w.ctx.Done():
			return
		case <-m.news:
		case <-tick.C:
		}
	}
}

// Said is when an agent said a status. It is exact for the first hour.
func (w *Fleet) Said(s *regions.Status) time.Time { return w.began.Add(s.Models[0].TTFT.Duration()) }

// Drain has an agent drain, or stop that.
func (m *Member) Drain(on bool) {
	m.draining.Store(on)
	select {
	case m.news <- struct{}{}:
	default:
	}
}

// Of is what a member knows of an agent; its Status is nil if nothing.
func (m *Member) Of(agent *Member) regions.Report {
	for _, r := range m.Snapshot().Reports {
		if r.Status.Agent == regions.AgentID(agent.Name) {
			return r
		}
	}
	return regions.Report{}
}

// Settle waits until everybody knows everybody, and all directors all agents.
func (w *Fleet) Settle() {
	w.t.Helper()
	all := append(append([]*Member{}, w.Directors...), w.Agents...)
	settled := func() bool {
		for _, m := range all {
			alive := 0
			for _, x := range m.Members() {
				if x.State == gossip.MemberAlive {
					alive++
				}
			}
			if alive != len(all) {
				return false
			}
		}
		for _, d := range w.Directors {
			if len(d.Snapshot().Reports) != len(w.Agents) {
				return false
			}
		}
		return true
	}
	for range 120 {
		if settled() {
			return
		}
		Pass(time.Second)
	}
	w.t.Fatal("membership did not converge within two minutes")
}
