package answers

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
)

// epoch is when the plans of these tests are made.
var epoch = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

// fleet is a set of regions and models. Half of the regions exceed their target, so cells are split.
type fleet struct {
	tb    testing.TB
	earth *geo.Map
	in    director.Inputs
	all   []core.Report
}

func newFleet(tb testing.TB, earth *geo.Map, count, models int) *fleet {
	tb.Helper()
	f := &fleet{tb: tb, earth: earth, in: director.Inputs{Cells: earth.Cells(), TTL: 20 * time.Second, Hold: director.DefaultHold}}
	places := slices.Clone(f.in.Cells)
	slices.SortStableFunc(places, func(a, b core.Cell) int { return int(b.Weight/1000 - a.Weight/1000) })
	for i := range count {
		s := &core.Status{
			Agent: core.AgentID(fmt.Sprintf("r%02d/a", i)), Region: core.RegionID(fmt.Sprintf("r%02d", i)), Epoch: 1, Version: 1,
			Location:  places[i%len(places)].Location,
			Endpoints: []core.Endpoint{{Scheme: "https", Host: fmt.Sprintf("r%02d.example.com", i), Port: 443, Addrs: []netip.Addr{netip.AddrFrom4([4]byte{192, 0, 2, byte(i + 1)})}}},
		}
		for m := range models {
			s.Models = append(s.Models, core.ModelStatus{
				Name: core.ModelName(fmt.Sprintf("m%04d", m)), Slots: 80, Pods: core.PodCounts{Ready: 10}, InFlight: uint32((i + m) % 2 * 75), Queued: uint32((i + m) % 2 * 45),
			})
		}
		f.all = append(f.all, core.Report{Heard: epoch, Status: s})
	}
	return f
}

// reaches returns measurements equal to each country's best estimate, with exploration enabled.
func (f *fleet) reaches(away *latency.Matrix, s core.Snapshot) (out []core.Reach) {
	for _, c := range f.in.Cells {
		best := core.Reach{Cell: c.ID, Blocks: 512, Scouts: true, Tried: true}
		for _, p := range latency.Places(s) {
			if rtt, _ := away.RTT(c, p.ID, p.Location); c.Known && (best.RTT == 0 || rtt < best.RTT) {
				best.Region, best.RTT = p.ID, rtt
			}
		}
		out = append(out, best)
	}
	return out
}

// plan computes a table; change may modify a copy of the first region's status.
func (f *fleet) plan(change func(*core.Status)) *director.Table {
	all := slices.Clone(f.all)
	if change != nil {
		s := *all[0].Status
		s.Endpoints, s.Models = slices.Clone(s.Endpoints), slices.Clone(s.Models)
		change(&s)
		all[0].Status = &s
	}
	in := f.in
	in.Snapshot = core.NewSnapshot(all)
	away := latency.Estimates(in.Cells, latency.Places(in.Snapshot), nil)
	away.Reached(f.reaches(away, in.Snapshot))
	in.Latency = away
	in.Verdicts = director.Judge(in, epoch)
	t, _ := director.Plan(in, epoch)
	return t
}

func earth(tb testing.TB) *geo.Map {
	tb.Helper()
	m, err := geo.Default()
	if err != nil {
		tb.Fatal(err)
	}
	return m
}

// TestAnswersMatchDecide compares answers with director.Decide, with and without rotation and pins.
func TestAnswersMatchDecide(t *testing.T) {
	slowtest.SkipSlow(t, "it computes at length in one goroutine")
	f, random := newFleet(t, earth(t), 7, 2), rand.New(rand.NewPCG(1, 2))
	f.in.Hosts = []director.Host{{Label: "eu", Model: "m0000", Only: []core.RegionID{"r02", "r03"}}}
	keys := []Key{{Model: "m0000"}, {Model: "m0001"}, {Host: "eu", Model: "m0000"}, {Model: core.Apex}, {Model: "none"}}
	pin := override.Override{
		Do: override.Pin, Clients: netip.MustParsePrefix("64.0.0.0/4"), Region: "r05", Owner: "a", Reason: "b",
		At: override.Stamp(epoch.UnixNano()), Expires: epoch.Add(time.Hour),
	}
	for _, r := range f.all {
		for range len(core.NetworkTags{}) {
			r.Status.Models[1].Conversing.Add(core.NetworkTag(random.Uint32()))
		}
	}
	for _, words := range [][]override.Override{nil, {pin}, nil} {
		idle := f.in.Overrides != nil // the third round is idle, which enables exploration
		if idle {
			for _, r := range f.all {
				for m := range r.Status.Models {
					r.Status.Models[m].InFlight, r.Status.Models[m].Queued, r.Status.Models[m].Slots = 0, 0, core.Slots(80)
				}
			}
		}
		f.in.Overrides = words
		plan := f.plan(nil)
		if len(plan.Pins()) != len(words) {
			t.Fatalf("%d pins, want %d", len(plan.Pins()), len(words))
		}
		table, wide, narrow, scouts := Make(nil, plan, f.earth, keys), 0, 0, 0
		halved := 0 // answers with two equal regions
		held := 0
		for range 20_000 {
			addr := netip.AddrFrom4([4]byte{byte(1 + random.IntN(220)), byte(random.IntN(256)), byte(random.IntN(256)), 1})
			turn := uint64(random.IntN(3) * 1000)
			for _, key := range keys {
				client := f.earth.Locate(addr)
				client.Turn = turn
				want, known := director.Decide(plan.At(key.Host), key.Model, client)
				got, scope, ok := table.Service(key).Answer(Client{Addr: addr, Turn: turn})
				if ok != known {
					t.Fatalf("%s of %v: answered is %t, decided %t", addr, key, ok, known)
				}
				if !ok {
					continue
				}
				if scope != want.Scope().Bits() || got.TTL != want.TTL || got.Stale != want.AllLost {
					t.Fatalf("%s of %v: scope %d, TTL %v; decided is %v, %v", addr, key, scope, got.TTL, want.Scope(), want.TTL)
				}
				if strings.Contains(want.Candidates[0].Reason, "possibly the nearest") {
					scouts++
				}
				if strings.Contains(want.Candidates[0].Reason, "holds conversations") {
					held++
				}
				if want.Wide {
					wide++
				} else {
					narrow++
				}
				if len(got.Targets) != min(maxRegions, len(want.Candidates)) {
					t.Fatalf("%d targets for %d candidates", len(got.Targets), len(want.Candidates))
				}
				if want.Halved {
					halved++
					if two := slices.Concat(want.Candidates[0].Endpoints[0].Addrs, want.Candidates[1].Endpoints[0].Addrs); !slices.Equal(got.Addrs, two) {
						t.Fatalf("%s of %v: A records name %v, want %v", addr, key, got.Addrs, two)
					}
				}
				for i, target := range got.Targets {
					priority := i + 1
					if want.Halved {
						priority = max(1, i)
					}
					if target.Addrs[0] != want.Candidates[i].Endpoints[0].Addrs[0] || int(target.Priority) != priority {
						t.Fatalf("%s of %v: target %d is %v, decided is %s", addr, key, i, target, want.Candidates[i].Region)
					}
				}
			}
		}
		if !idle && held == 0 {
			t.Error("no network has stayed for its conversations")
		}
		if wide == 0 || narrow == 0 || idle != (scouts > 0) || idle == (halved > 0) {
			t.Errorf("%d cell-wide answers, %d per prefix, %d for exploration, %d with two equal regions; want some of each", wide, narrow, scouts, halved)
		}
	}
}

// TestAnswersIncludeFallbacks checks that A and AAAA answers list the selected region and up to three eligible fallbacks.
func TestAnswersIncludeFallbacks(t *testing.T) {
	f, random := newFleet(t, earth(t), 12, 1), rand.New(rand.NewPCG(1, 2))
	f.in.Hosts = []director.Host{{Label: "eu", Model: "m0000", Only: []core.RegionID{"r02", "r04", "r05"}}}
	for i := range f.all {
		addrs := &f.all[i].Status.Endpoints[0].Addrs
		*addrs = append(*addrs, netip.AddrFrom4([4]byte{198, 51, 100, byte(i + 1)}), netip.AddrFrom16([16]byte{0x20, 1, 0xd, 0xb8, 15: byte(i + 1)}))
	}
	f.all[6].Status.Draining = true
	f.in.Probes = []director.Probe{{Region: "r08", Failed: 3, Ever: true}}
	words := func(o override.Override) override.Override {
		o.Owner, o.Reason, o.At, o.Expires = "a", "b", override.Stamp(epoch.UnixNano()), epoch.Add(time.Hour)
		return o
	}
	pin := words(override.Override{Do: override.Pin, Clients: netip.MustParsePrefix("64.0.0.0/4"), Region: "r04"})
	f.in.Overrides = []override.Override{pin, words(override.Override{Do: override.Weight, Region: "r10", Weight: 500})}
	// Every second region is overloaded.
	well := []core.RegionID{"r00", "r02", "r04"}
	plan := f.plan(nil)
	keys := []Key{{Model: "m0000"}, {Model: "m0000", Places: 1}, {Model: "m0000", Places: 2}, {Model: "m0000", Places: MostPlaces}, {Host: "eu", Model: "m0000", Places: 3}}
	table, most := Make(nil, plan, f.earth, keys), map[Key]int{}
	for range 5000 {
		addr := netip.AddrFrom4([4]byte{byte(1 + random.IntN(220)), byte(random.IntN(256)), byte(random.IntN(256)), 1})
		for _, key := range keys {
			decision, _ := director.Decide(plan.At(key.Host), key.Model, f.earth.Locate(addr))
			first := decision.Candidates[0].Endpoints[0].Addrs
			four, six := slices.Clone(first[:2]), slices.Clone(first[2:])
			for _, c := range decision.Candidates[1:] {
				if len(six) < key.Places && slices.Contains(well, c.Region) && !pin.Clients.Contains(addr) {
					four, six = append(four, c.Endpoints[0].Addrs[0]), append(six, c.Endpoints[0].Addrs[2]) // one of each family
				}
			}
			got, _, _ := table.Service(key).Answer(Client{Addr: addr})
			if want := slices.Concat(four, six); !slices.Equal(got.Addrs, want) {
				t.Fatalf("%s of %v, routed to %s, got %v, want %v", addr, key, decision.Candidates[0].Region, got.Addrs, want)
			}
			most[key] = max(most[key], len(six)-1)
		}
	}
	for key, n := range most {
		if want := max(0, key.Places-1); n != want {
			t.Errorf("%v: at most %d more regions, want %d", key, n, want)
		}
	}
	service := table.Service(keys[3])
	if n := testing.AllocsPerRun(100, func() { service.Answer(Client{Addr: netip.MustParseAddr("81.2.69.1")}) }); n > 0 {
		t.Errorf("an answer that was given before takes %v allocations", n)
	}
}

// TestAddressesOfBothFamilies checks that every client gets IPv4, gets IPv6 only from its own region, and gets
// equally many addresses from two equal regions.
func TestAddressesOfBothFamilies(t *testing.T) {
	for _, without := range []int{3, 6} { // have no IPv4 address
		t.Run(fmt.Sprint(without), func(t *testing.T) { bothFamilies(t, without, false) })
	}
	t.Run("the last one with IPv4 is lost", func(t *testing.T) { bothFamilies(t, 6, true) })
}

func bothFamilies(t *testing.T, without int, lost bool) {
	f, key := newFleet(t, earth(t), 7, 1), Key{Model: "m0000"}
	if lost {
		f.all[6].Heard = epoch.Add(-time.Hour)
		f.in.Probes = []director.Probe{{Region: "r06", Failed: 9, Ever: true}}
	}
	of := map[netip.Addr]int{} // region of each address
	for i := range f.all {
		var all []netip.Addr
		for n := range byte(1 + i%3) {
			if i < without+2 {
				all = append(all, netip.AddrFrom16([16]byte{0x20, 1, 0xd, 0xb8, 14: byte(i), 15: n}))
			}
			if i >= without {
				all = append(all, netip.AddrFrom4([4]byte{198, 51, byte(i), n}))
			}
		}
		for _, a := range all {
			of[a] = i
		}
		f.all[i].Status.Endpoints[0].Addrs = all
	}
	table, random, halved, alone := Make(nil, f.plan(nil), f.earth, []Key{key}), rand.New(rand.NewPCG(1, 2)), 0, 0
	for range 20_000 {
		addr := netip.AddrFrom4([4]byte{byte(1 + random.IntN(220)), byte(random.IntN(256)), byte(random.IntN(256)), 1})
		turn := uint64(random.IntN(3) * 1000)
		got, _, _ := table.Service(key).Answer(Client{Addr: addr, Turn: turn})
		client := f.earth.Locate(addr)
		client.Turn = turn
		decision, _ := director.Decide(table.plan, key.Model, client)
		own := func(n int) int { return of[decision.Candidates[n].Endpoints[0].Addrs[0]] }
		var times [2]map[int]int // by family and region
		for _, a := range got.Addrs {
			family := 0
			if a.Is6() {
				family = 1
			}
			if times[family] == nil {
				times[family] = map[int]int{}
			}
			times[family][of[a]]++
		}
		if len(times[0]) == 0 {
			t.Fatalf("%s got no IPv4 address: %v", addr, got.Addrs)
		}
		if first := own(0); first < without+2 && times[1][first] == 0 || first >= without+2 && len(times[1]) > 0 {
			t.Fatalf("%s, routed to %d, got %v", addr, first, got.Addrs)
		}
		if own(0) < without && !decision.Halved {
			alone++
		}
		if !decision.Halved {
			continue
		}
		halved++
		for family, counts := range times {
			if a, b := counts[own(0)], counts[own(1)]; a != b && a > 0 && b > 0 {
				t.Fatalf("%s, routed to both %d and %d, got %v (family %d)", addr, own(0), own(1), got.Addrs, family)
			}
		}
	}
	if halved == 0 || alone == 0 {
		t.Errorf("%d clients got two regions, %d a region without IPv4; want some of each", halved, alone)
	}
}

// TestUnchangedAnswersAreReused changes one region and checks which answers are rebuilt.
func TestUnchangedAnswersAreReused(t *testing.T) {
	f := newFleet(t, earth(t), 7, 1)
	key := Key{Model: "m0000"}
	before := Make(nil, f.plan(nil), f.earth, []Key{key})
	samples := f.earth.Samples(func(core.CellID) int { return 1 }, 0)
	region := f.all[0].Status.Endpoints[0].Addrs[0]
	kept := func(table *Table) (n int) {
		for cell, unit := range samples {
			old, _, _ := before.Service(key).Answer(Client{Addr: unit[0].Addr()})
			now, _, _ := table.Service(key).Answer(Client{Addr: unit[0].Addr()})
			if old == now {
				n++
				continue
			}
			if !slices.ContainsFunc(now.Targets, func(x dnsserver.Target) bool { return x.Addrs[0] == region }) {
				t.Errorf("%s has a new answer, in which nothing is new", cell)
			}
		}
		return n
	}
	if n := kept(Make(before, f.plan(nil), f.earth, []Key{key})); n != len(samples) {
		t.Errorf("%d of %d cells have their answer of before, when nothing changed", n, len(samples))
	}
	moved := f.plan(func(s *core.Status) { s.Endpoints[0].Port = 8443 })
	if n := kept(Make(before, moved, f.earth, []Key{key})); n == 0 || n == len(samples) {
		t.Errorf("%d of %d cells have their answer of before, when one region moved", n, len(samples))
	}
}

// TestCounts checks that concurrent queries are each counted once.
func TestCounts(t *testing.T) {
	f := newFleet(t, earth(t), 3, 1)
	key := Key{Model: "m0000"}
	table := Make(nil, f.plan(nil), f.earth, []Key{key})
	const each, askers = 500, 2 * numShards
	var asking sync.WaitGroup
	for lane := range askers {
		asking.Go(func() {
			for range each {
				table.Service(key).Answer(Client{Addr: netip.MustParseAddr("81.2.69.1"), Lane: lane})
			}
		})
	}
	var sum int64
	take := func(from *Table) {
		from.Asked(func(got Key, cell core.CellID, times int64) {
			if got != key || cell != "GB" || times <= 0 {
				t.Errorf("%d times %v from %s", times, got, cell)
			}
			sum += times
		})
	}
	take(table)
	next := Make(table, f.plan(nil), f.earth, []Key{key})
	asking.Wait()
	take(next) // includes late queries to the old table
	if take(next); sum != each*askers {
		t.Errorf("counted %d of %d queries", sum, each*askers)
	}
}
