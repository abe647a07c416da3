package node

import (
	"encoding/csv"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/clientstats"
	"github.com/rhumb-lb/rhumb/director/controller"
	"github.com/rhumb-lb/rhumb/director/geo/places"
	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/clients"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
)

var people = flag.String("people", "", "a `file` of where users live: place,country,lat,lon,users")

// network sends one request per polling interval.
type network struct {
	unit  netip.Prefix
	ways  map[core.RegionID]core.Micros // true RTTs
	asks  netip.Addr                    // its own address, or its resolver's
	at    core.RegionID
	moves int
}

// users are networks, the agents' tables of them, and a director that reads these, in virtual time.
type users struct {
	*rig
	all         []*network
	tables      map[core.RegionID]*clients.Table
	clientStats *clientstats.Collector
	found       *clientstats.Result
	rng         *rand.Rand
}

func newUsers(tb testing.TB, fleet ...core.RegionID) *users {
	u := &users{rig: newRig(tb), tables: map[core.RegionID]*clients.Table{}, clientStats: clientstats.New(), found: &clientstats.Result{}, rng: rand.New(rand.NewPCG(1, 1))}
	for _, id := range fleet {
		at, err := places.Lookup("aws/" + string(id))
		if err != nil {
			tb.Fatal(err)
		}
		u.region(id, at, serves("llama", 240, 10))
		u.tables[id] = clients.New(u.now)
	}
	u.onPlan, u.surveyed = nil, func() *clientstats.Result { return u.found }
	u.measured = func() controller.Measured {
		return controller.Measured{Reaches: u.found.Reaches, Arrivals: u.found.Arrivals, Came: u.found.Came}
	}
	return u
}

// add adds a network with the given last mile. Its RTTs are 1.4 to 2 times the physical minimum.
func (u *users) add(unit netip.Prefix, at core.Location, line core.Micros) *network {
	n := &network{unit: unit, asks: unit.Addr(), ways: map[core.RegionID]core.Micros{}}
	for _, id := range slices.Sorted(maps.Keys(u.reports)) {
		n.ways[id] = line + latency.Floor(latency.Distance(at, u.reports[id].Status.Location))*core.Micros(140+u.rng.IntN(60))/100
	}
	u.all = append(u.all, n)
	return n
}

// advance advances virtual time.
func (u *users) advance(long time.Duration) {
	for range long / clientstats.Every {
		u.now = u.now.Add(clientstats.Every)
		u.publishAll(nil)
		u.step(u.now)
		w := u.state.Load()
		for _, n := range u.all {
			d, _ := director.Draw(w.table, "llama", w.geo.Locate(n.asks))
			if n.at != d.Region && n.at != "" {
				n.moves++
			}
			n.at = d.Region
			u.tables[n.at].Arrived(u.now, n.unit.Addr(), "llama", n.ways[n.at]+core.Micros(u.rng.IntN(10_000)))
		}
		var there []string
		for _, id := range slices.Sorted(maps.Keys(u.tables)) {
			there = append(there, string(id))
			for more := true; more; {
				p := u.tables[id].Since(u.now, u.clientStats.Cursor(string(id)))
				u.clientStats.Take(u.now, string(id), id, p)
				more = p.More
			}
		}
		u.found = new(u.clientStats.Survey(u.now, there, w.geo, w.latencyModel()))
	}
}

const east, west = "us-east-1", "us-west-2"

var newYork, losAngeles = core.Location{Lat: 40_700_000, Lon: -74_000_000}, core.Location{Lat: 34_000_000, Lon: -118_200_000}

// TestNetworksRerouteWithinCountry checks that US networks in California move to Oregon, also over IPv6, and stay after agents drop
// their data. In New York only slow links are tried, once.
func TestNetworksRerouteWithinCountry(t *testing.T) {
	slowtest.SkipSlow(t, "it is a long run of daemons that shorter tests cover")
	type end struct {
		at    core.RegionID
		moves int
	}
	u, want := newUsers(t, east, west, "eu-west-1"), map[*network]end{}
	for i, unit := range u.set.geo.Samples(func(core.CellID) int { return 80 }, 0)["US"] {
		switch i % 8 {
		case 0:
			want[u.add(unit, losAngeles, 10_000)] = end{west, 1}
		case 1:
			want[u.add(netip.MustParsePrefix(fmt.Sprintf("2601:%d::/48", i)), losAngeles, 10_000)] = end{west, 1}
		case 2:
			want[u.add(unit, newYork, 60_000)] = end{east, 2}
		default:
			want[u.add(unit, newYork, 10_000)] = end{east, 0}
		}
	}
	check := func(when string) {
		for n, w := range want {
			if got := (end{n.at, n.moves}); got != w {
				t.Errorf("%s: %v at %v: %+v, want %+v", when, n.unit, n.ways, got, w)
			}
		}
	}
	u.advance(10 * time.Minute)
	check("at first")
	for id := range u.tables {
		u.tables[id] = clients.New(u.now)
	}
	u.advance(20 * time.Minute)
	check("after the agents' restart")
	if got := fmt.Sprint(countRerouted(u.found, u.state.Load().geo)); got != "map[US~us-west-2:{20 0}]" {
		t.Errorf("admin API returned %s", got)
	}
}

// TestNetworkReroutingUnderDisruption has 10 networks in California and 30 in New York, and counts those that go west.
func TestNetworkReroutingUnderDisruption(t *testing.T) {
	slowtest.SkipSlow(t, "it is a long run of daemons that shorter tests cover")
	order := func(u *users, o override.Override, long time.Duration) {
		o.Owner, o.Reason, o.At, o.Expires = "alice", "a test", override.Next(u.now, 0), u.now.Add(long)
		u.issued = []override.Override{o}
		u.advance(long)
	}
	for name, story := range map[string]func(t *testing.T, u *users, want func(int)){
		"a freeze uses no trial up": func(_ *testing.T, u *users, want func(int)) {
			order(u, override.Override{Do: override.Freeze}, time.Hour)
			want(0)
			u.advance(15 * time.Minute)
			want(10)
		},
		"a drain is not held against them": func(_ *testing.T, u *users, want func(int)) {
			u.advance(10 * time.Minute)
			order(u, override.Override{Do: override.Drain, Region: west}, 30*time.Minute)
			u.advance(time.Minute)
			want(10)
		},
		"the country's nearest lacks the model": func(_ *testing.T, u *users, want func(int)) {
			u.region("ohio", core.Location{Lat: 40e6, Lon: -83e6})
			u.advance(10 * time.Minute)
			want(10)
		},
		"a detour passes": func(_ *testing.T, u *users, want func(int)) {
			u.all[10].ways[east] += 90_000
			u.advance(10 * time.Minute)
			want(11)
			u.all[10].ways[east] -= 90_000
			u.advance(time.Hour)
			want(10)
		},
		"a client that ignores new answers is counted in its home region after a failover": func(t *testing.T, u *users, _ func(int)) {
			for _, n := range u.all {
				n.asks = netip.MustParseAddr("8.8.8.8")
			}
			u.advance(time.Minute)
			order(u, override.Override{Do: override.Drain, Region: east}, 5*time.Minute)
			for range 30 {
				if u.advance(time.Minute); len(u.found.Nearer) > 3 || len(u.found.Memory().Nearer) > 0 {
					t.Fatalf("%v are expected in the west", u.found.Nearer)
				}
			}
		},
		"a resolver's clients don't follow its network": func(t *testing.T, u *users, _ func(int)) {
			u.advance(10 * time.Minute)
			for sender, region := range map[bool]core.RegionID{false: west, true: east} {
				client := dnsserver.Client{Prefix: u.all[0].unit, Sender: sender}
				answer, _, _ := u.answers().Lookup("llama.inference.test.", client)
				why, _, _ := u.answers().Lookup("_why.llama.inference.test.", client)
				if first(answer) != u.reports[region].Status.Endpoints[0].Addrs[0].String() || !slices.Contains(why.TXT, "region="+string(region)) {
					t.Errorf("%+v is routed to %s since %v; want %s", client, first(answer), why.TXT, region)
				}
			}
		},
		"a director's first plan has them": func(t *testing.T, u *users, want func(int)) {
			u.advance(10 * time.Minute)
			later := newUsers(t, east, west)
			later.all, later.found = u.all, new(later.clientStats.Recall(u.found.Memory()))
			for range 100 {
				later.advance(clientstats.Every)
				want(10)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			u := newUsers(t, east, west)
			for i, unit := range u.set.geo.Samples(func(core.CellID) int { return 40 }, 0)["US"] {
				u.add(unit, []core.Location{losAngeles, newYork}[min(1, i/10)], 10_000)
			}
			story(t, u, func(n int) {
				t.Helper()
				for i, x := range u.all {
					if x.at == west != (i < n) {
						t.Fatalf("network %d goes to %s; the first %d are to go west", i, x.at, n)
					}
				}
			})
		})
	}
}

// BenchmarkNetworkRerouting places 4,000 networks by population and reports their extra RTT after two hours of
// virtual time.
func BenchmarkNetworkRerouting(b *testing.B) {
	if *people == "" {
		b.Skip("needs -people; see simulations/MEASUREMENTS.md")
	}
	homes := drawHomes(b, 4000)
	fleet := []core.RegionID{
		"us-east-1", "eu-west-1", "ap-northeast-1", "us-west-2", "ap-southeast-1", "ap-south-1", "sa-east-1", "eu-central-1",
		"ap-southeast-2", "us-east-2", "ap-east-1", "af-south-1",
	}
	for b.Loop() {
		for _, size := range []int{5, 8, 12} {
			for _, told := range []int{0, 4, 1} { // one in this many networks is steerable; 0 routes by country only
				u := newUsers(b, fleet[:size]...)
				u.set.correct = told > 0
				units := u.set.geo.Samples(func(id core.CellID) int { return len(homes[id]) + 1 }, 0)
				var states []*network
				for _, id := range slices.Sorted(maps.Keys(units)) {
					for i, unit := range units[id][1:] {
						n := u.add(unit, homes[id][i], 3_000+core.Micros(12_000*u.rng.ExpFloat64()))
						if told > 0 && i%told > 0 {
							n.asks = units[id][0].Addr()
						}
						if id == "US" {
							states = append(states, n)
						}
					}
				}
				u.advance(2 * time.Hour)
				b.Logf("%d regions, one in %d: %s; in the US %s", size, told, detours(u.all), detours(states))
			}
		}
	}
}

func detours(all []*network) string {
	var far, lost, moves float64
	most := 0
	for _, n := range all {
		by := n.ways[n.at] - slices.Min(slices.Collect(maps.Values(n.ways)))
		if by > 20_000 {
			far++
		}
		lost, moves, most = lost+float64(by)/1000, moves+float64(n.moves), max(most, n.moves)
	}
	n := float64(len(all))
	return fmt.Sprintf("%.1f %% more than 20 ms too far, %.1f ms on average, %.2f moves (%d at most)", 100*far/n, lost/n, moves/n, most)
}

// drawHomes samples locations weighted by users.
func drawHomes(tb testing.TB, n int) map[core.CellID][]core.Location {
	f, err := os.Open(filepath.Clean(*people))
	if err != nil {
		tb.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	rows, err := csv.NewReader(f).ReadAll()
	if err != nil {
		tb.Fatal(err)
	}
	number := func(s string) float64 {
		v, err := strconv.ParseFloat(s, 64)
		if err != nil {
			tb.Fatal(err)
		}
		return v
	}
	sums := []float64{0} // for the header row
	for _, r := range rows[1:] {
		sums = append(sums, sums[len(sums)-1]+number(r[4]))
	}
	out, rng := map[core.CellID][]core.Location{}, rand.New(rand.NewPCG(2, 2))
	for range n {
		i, _ := slices.BinarySearch(sums, rng.Float64()*sums[len(sums)-1])
		id := core.CellID(rows[i][1])
		out[id] = append(out[id], core.Location{Lat: int32(1e6 * number(rows[i][2])), Lon: int32(1e6 * number(rows[i][3]))})
	}
	return out
}
