package latency

import (
	"cmp"
	"encoding/csv"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// data names a folder with azure-regions.csv (region,name,lat,lon) and azure-rtt.csv
// (src,dst,rtt_ms).
var data = flag.String("data", "", "take places and round trips from this `folder`")

// measured reads the folder: places, and the round trips between them.
func measured(tb testing.TB) (places []Place, rtt map[[2]core.RegionID]core.Micros) {
	tb.Helper()
	if *data == "" {
		tb.Skip("needs -data; see simulations/MEASUREMENTS.md")
	}
	read := func(name string) [][]string {
		f, err := os.Open(filepath.Join(*data, name))
		if err != nil {
			tb.Fatal(err)
		}
		defer func() { _ = f.Close() }()
		rows, err := csv.NewReader(f).ReadAll()
		if err != nil {
			tb.Fatal(err)
		}
		return rows[1:]
	}
	number := func(s string) float64 {
		v, err := strconv.ParseFloat(s, 64)
		if err != nil {
			tb.Fatal(err)
		}
		return v
	}
	rtt = map[[2]core.RegionID]core.Micros{}
	for _, r := range read("azure-rtt.csv") {
		rtt[[2]core.RegionID{core.RegionID(r[0]), core.RegionID(r[1])}] = core.MicrosOf(time.Duration(number(r[2]) * float64(time.Millisecond)))
	}
	for _, r := range read("azure-regions.csv") {
		places = append(places, Place{core.RegionID(r[0]), at(number(r[2]), number(r[3]))})
	}
	return places, rtt
}

// BenchmarkMeshCorrection draws fleets from real regions, with clients at the others, and reports the quality of
// the first and second choice with and without region-to-region RTTs.
func BenchmarkMeshCorrection(b *testing.B) {
	places, rtt := measured(b)
	for b.Loop() {
		for _, size := range []int{3, 5, 10, 20} {
			var by [2]worth
			for seed := range uint64(200) {
				rng := rand.New(rand.NewPCG(seed, 0))
				rng.Shuffle(len(places), func(i, j int) { places[i], places[j] = places[j], places[i] })
				var trips []core.Trip
				for i, a := range places[:size] {
					for _, z := range places[:i] {
						if is := rtt[[2]core.RegionID{a.ID, z.ID}]; is > 0 {
							trips = append(trips, core.Trip{A: min(a.ID, z.ID), B: max(a.ID, z.ID), RTT: is, Error: 30})
						}
					}
				}
				var cells []core.Cell
				for _, p := range places[size:] {
					cells = append(cells, core.Cell{ID: core.CellID(p.ID), Location: p.Location, Known: true})
				}
				for way, known := range [][]core.Trip{nil, trips} {
					m := Estimates(cells, places[:size], known)
					for _, c := range cells {
						by[way].add(m, c, places[:size], rtt)
					}
				}
			}
			for way, name := range []string{"by distance", "measured"} {
				b.Logf("%d regions, %s: %s", size, name, &by[way])
			}
		}
	}
}

// worth accumulates routing errors.
type worth struct {
	clients int
	far     [2]int         // suboptimally routed clients: first choice and failover
	loss    [2]core.Micros // their total extra RTT
	wrong   []core.Micros  // estimation errors relative to the first choice
}

func (w *worth) add(m *Matrix, c core.Cell, places []Place, rtt map[[2]core.RegionID]core.Micros) {
	type way struct{ is, found core.Micros }
	var all []way
	for _, p := range places {
		if is := rtt[[2]core.RegionID{core.RegionID(c.ID), p.ID}]; is > 0 {
			found, _ := m.RTT(c, p.ID, p.Location)
			all = append(all, way{is, found})
		}
	}
	if len(all) < 2 {
		return
	}
	w.clients++
	slices.SortFunc(all, func(a, b way) int { return cmp.Compare(a.found, b.found) })
	for _, x := range all[1:] {
		w.wrong = append(w.wrong, max(x.is-all[0].is-x.found+all[0].found, -x.is+all[0].is+x.found-all[0].found))
	}
	for i := range w.far {
		best := slices.MinFunc(all[i:], func(a, b way) int { return cmp.Compare(a.is, b.is) })
		if given := all[i].is; given > best.is+best.is/20+2_000 {
			w.far[i]++
			w.loss[i] += given - best.is
		}
	}
}

func (w *worth) String() string {
	slices.Sort(w.wrong)
	share := func(i int) float64 { return 100 * float64(w.far[i]) / float64(w.clients) }
	mean := func(i int) float64 { return float64(w.loss[i]) / 1000 / float64(w.clients) }
	return fmt.Sprintf("detours wrong by %.1f ms (median), %.1f ms (p95); %.1f %% of clients further than need be, %.2f ms on average; once the nearest is lost %.1f %%, %.2f ms",
		float64(w.wrong[len(w.wrong)/2])/1000, float64(w.wrong[len(w.wrong)*95/100])/1000, share(0), mean(0), share(1), mean(1))
}
