package mesh

import (
	"context"
	"encoding/csv"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

// data names a folder with azure-regions.csv (region,name,lat,lon) and azure-rtt.csv
// (src,dst,rtt_ms): measured round trips in place of made-up ones.
var data = flag.String("data", "", "take places and round trips from this `folder`")

// topology holds region locations and the RTTs between them.
type topology struct {
	ids []core.RegionID
	at  map[core.RegionID]core.Location
	rtt map[[2]core.RegionID]time.Duration // in either order
}

// syntheticTopology returns synthetic regions with realistic RTTs: 1.3 to 2.7 times the light travel
// time, plus 2 ms.
func syntheticTopology(n int) *topology {
	rng := rand.New(rand.NewPCG(7, 7))
	e := &topology{at: map[core.RegionID]core.Location{}, rtt: map[[2]core.RegionID]time.Duration{}}
	for i := range n {
		id := core.RegionID(fmt.Sprintf("r%02d", i))
		e.ids = append(e.ids, id)
		e.at[id] = core.Location{Lat: rng.Int32N(110e6) - 45e6, Lon: rng.Int32N(360e6) - 180e6}
	}
	for i, a := range e.ids {
		for _, b := range e.ids[:i] {
			light := angle(e.at[a], e.at[b]) * 6371 / 100
			e.set(a, b, 2+light*(1.3+1.4*rng.Float64()*rng.Float64()))
		}
	}
	return e
}

func angle(a, b core.Location) float64 {
	rad := func(d int32) float64 { return float64(d) / 1e6 * math.Pi / 180 }
	cos := math.Sin(rad(a.Lat))*math.Sin(rad(b.Lat)) + math.Cos(rad(a.Lat))*math.Cos(rad(b.Lat))*math.Cos(rad(a.Lon)-rad(b.Lon))
	return math.Acos(min(max(cos, -1), 1))
}

func (e *topology) set(a, b core.RegionID, ms float64) {
	d := time.Duration(ms * float64(time.Millisecond))
	e.rtt[[2]core.RegionID{a, b}], e.rtt[[2]core.RegionID{b, a}] = d, d
}

// measuredTopology reads real locations and RTTs from the directory given by the test flag.
func measuredTopology(t *testing.T) *topology {
	t.Helper()
	read := func(name string) [][]string {
		f, err := os.Open(filepath.Join(*data, name))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = f.Close() }()
		rows, err := csv.NewReader(f).ReadAll()
		if err != nil {
			t.Fatal(err)
		}
		return rows[1:]
	}
	number := func(s string) float64 {
		v, err := strconv.ParseFloat(s, 64)
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
	e := &topology{at: map[core.RegionID]core.Location{}, rtt: map[[2]core.RegionID]time.Duration{}}
	for _, r := range read("azure-regions.csv") {
		e.at[core.RegionID(r[0])] = core.Location{Lat: int32(number(r[2]) * 1e6), Lon: int32(number(r[3]) * 1e6)}
	}
	for _, r := range read("azure-rtt.csv") {
		a, b := core.RegionID(r[0]), core.RegionID(r[1])
		if _, known := e.at[a]; known && a != b && number(r[2]) > 0 {
			e.set(a, b, number(r[2]))
			e.ids = append(e.ids, a)
		}
	}
	slices.Sort(e.ids)
	e.ids = slices.Compact(e.ids)
	return e
}

func testTopology(t *testing.T, n int) *topology {
	t.Helper()
	if *data == "" {
		return syntheticTopology(n)
	}
	return measuredTopology(t)
}

// misreporter alters a region's published record and delays its ping responses.
type misreporter func(rng *rand.Rand, c *wire.Coord) (*wire.Coord, time.Duration)

// jitter is the maximum random delay added to a packet.
const jitter = 2 * time.Millisecond

// run simulates one member per region at 10% loss each way and returns their published
// records. The first region may lie.
func (e *topology) run(t *testing.T, seed uint64, rounds int, lie misreporter) map[core.RegionID]*wire.Coord {
	t.Helper()
	said := map[core.RegionID]*wire.Coord{}
	virtualtime.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		rng := rand.New(rand.NewPCG(seed, 0))
		ctx, stop := context.WithTimeout(context.Background(), time.Duration(rounds)*pingInterval)
		defer stop()
		var wg sync.WaitGroup
		for _, id := range e.ids {
			var peers []Peer
			for _, other := range e.ids {
				if e.rtt[[2]core.RegionID{id, other}] > 0 {
					peers = append(peers, Peer{Name: string(other), Region: other})
				}
			}
			at := e.at[id]
			m := New(Options{
				Name: string(id), Place: func() *core.Location { return &at }, Now: time.Now, Log: slog.New(slog.DiscardHandler),
				Peers: func() []Peer {
					mu.Lock()
					defer mu.Unlock()
					rng.Shuffle(len(peers), func(i, j int) { peers[i], peers[j] = peers[j], peers[i] })
					return peers
				},
				Ping: func(_ context.Context, name string) (time.Duration, error) {
					mu.Lock()
					lost, late := rng.Float64() > 0.9*0.9, time.Duration(rng.ExpFloat64()*float64(jitter/4))
					rtt := e.rtt[[2]core.RegionID{id, core.RegionID(name)}] + min(late, jitter)
					if lie != nil && core.RegionID(name) == e.ids[0] {
						_, late := lie(rng, nil)
						rtt += late
					}
					mu.Unlock()
					if lost {
						<-time.After(700 * time.Millisecond)
						return 0, errors.New("lost")
					}
					<-time.After(rtt)
					return rtt, nil
				},
				Coord: func(p Peer) *wire.Coord {
					mu.Lock()
					defer mu.Unlock()
					c := said[p.Region]
					if lie != nil && c != nil && p.Region == e.ids[0] {
						c, _ = lie(rng, c)
					}
					return c
				},
				Say: func(c *wire.Coord) error {
					if _, err := wire.EncodeCoord(c); err != nil {
						t.Error(err)
					}
					mu.Lock()
					defer mu.Unlock()
					said[id] = c
					return nil
				},
			})
			wg.Go(func() { m.Run(ctx) })
		}
		wg.Wait()
	})
	return said
}

// estimates computes RTTs from the records, optionally from coordinates alone.
func estimates(said map[core.RegionID]*wire.Coord, coordinatesOnly bool) map[[2]core.RegionID]core.Trip {
	var all []Said
	for id, c := range said {
		if coordinatesOnly {
			c = &wire.Coord{At: c.GetAt(), Height: c.GetHeight(), Adjustment: c.GetAdjustment(), Error: c.GetError()}
		}
		all = append(all, Said{id, c})
	}
	out := map[[2]core.RegionID]core.Trip{}
	for _, trip := range Trips(all) {
		out[[2]core.RegionID{trip.A, trip.B}] = trip
	}
	return out
}

// errors returns the sorted relative errors. RTTs below 5 ms do not matter for routing.
func (e *topology) errors(found map[[2]core.RegionID]core.Trip) []float64 {
	var out []float64
	for pair, trip := range found {
		if truth := e.rtt[pair]; truth >= 5*time.Millisecond {
			out = append(out, math.Abs(float64(trip.RTT.Duration()-truth))/float64(truth))
		}
	}
	slices.Sort(out)
	return out
}

func quantile(sorted []float64, share float64) float64 {
	return sorted[int(share*float64(len(sorted)-1))]
}

// TestDistances bounds the RTT error at 10% loss, with coordinates alone and with
// measurements. Synthetic paths have random stretch that coordinates cannot model; real
// regions show half the error.
func TestDistances(t *testing.T) {
	e := testTopology(t, 30)
	for _, rounds := range []int{25, 100, 400} {
		said := e.run(t, 1, rounds, nil)
		points, all := e.errors(estimates(said, true)), e.errors(estimates(said, false))
		t.Logf("%d regions, %d rounds: coordinates only median %.3f, p95 %.3f; with measurements median %.3f, p95 %.3f",
			len(e.ids), rounds, quantile(points, 0.5), quantile(points, 0.95), quantile(all, 0.5), quantile(all, 0.95))
		if quantile(points, 0.5) > 0.20 || quantile(points, 0.95) > 0.50 {
			t.Errorf("after %d rounds coordinates are wrong by more than a fifth, or a twentieth of them by more than half", rounds)
		}
		if quantile(all, 0.5) > 0.01 || quantile(all, 0.95) > 0.10 {
			t.Errorf("after %d rounds the median error exceeds 1%% or p95 exceeds 10%%", rounds)
		}
	}
}

// lies are the false reports possible with a valid region certificate.
var lies = map[string]misreporter{
	"far away": func(_ *rand.Rand, c *wire.Coord) (*wire.Coord, time.Duration) { return place(c, 0, wire.MaxRTT), 0 },
	"slow": func(_ *rand.Rand, c *wire.Coord) (*wire.Coord, time.Duration) {
		return place(c, 0, 0), 600 * time.Millisecond
	},
	"here and there": func(rng *rand.Rand, c *wire.Coord) (*wire.Coord, time.Duration) {
		return place(c, rng.IntN(wire.Dimensions), wire.MaxRTT), time.Duration(rng.IntN(600)) * time.Millisecond
	},
}

// place returns a coordinate on an axis that claims zero error.
func place(c *wire.Coord, axis int, at int32) *wire.Coord {
	if c == nil {
		return nil
	}
	out := &wire.Coord{At: make([]int32, wire.Dimensions), Regions: c.GetRegions(), Rtt: slices.Repeat([]uint32{1}, len(c.GetRtt()))}
	out.At[axis] = at
	return out
}

// A member that falsifies its position or delays responses shifts estimates for unmeasured
// pairs by less than 30 ms (at most 26 in 1,800 trials; noise alone gives 12). Measured pairs
// vary only by jitter.
func TestFalseCoordinatesHaveBoundedEffect(t *testing.T) {
	const others, theirs = 30 * time.Millisecond, jitter
	e := testTopology(t, 12)
	honest := e.run(t, 1, 400, nil)
	for _, name := range slices.Sorted(maps.Keys(lies)) {
		lying := e.run(t, 1, 400, lies[name])
		lying[e.ids[0]], _ = lies[name](rand.New(rand.NewPCG(1, 1)), lying[e.ids[0]])
		moved := func(coordinatesOnly bool) (most time.Duration) {
			before, after := estimates(honest, coordinatesOnly), estimates(lying, coordinatesOnly)
			for pair, trip := range before {
				measured := e.rtt[pair] > 0 || coordinatesOnly
				if pair[0] != e.ids[0] && pair[1] != e.ids[0] && measured {
					most = max(most, (after[pair].RTT - trip.RTT).Duration().Abs())
				}
			}
			return most
		}
		byPoints, byAll := moved(true), moved(false)
		t.Logf("%s: others moved by %v at most by their coordinates, by %v by what they have measured", name, byPoints, byAll)
		if byPoints > others || byAll > theirs {
			t.Errorf("%s: that is more than %v, or than %v", name, others, theirs)
		}
	}
}
