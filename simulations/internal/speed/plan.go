package speed

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/netip"
	"runtime"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// Fleet describes a synthetic fleet for benchmarking the planner.
type Fleet struct {
	Regions, Models int
	// Full puts half of the regions at 150% load and leaves the rest idle, so that a fifth of
	// all clients must move. Otherwise all regions are lightly loaded.
	Full bool
}

// Fleets returns single-model fleets of 10 to 1,000 regions, and two fleets with 20 models.
func Fleets() (out []Fleet) {
	for _, full := range []bool{false, true} {
		for _, n := range []int{10, 30, 100, 300, 1000} {
			out = append(out, Fleet{n, 1, full})
		}
	}
	return append(out, Fleet{100, 20, false}, Fleet{100, 20, true})
}

// cells is the number of client locations to plan for, about as many as a city-level GeoIP database
// yields.
const cells = 2500

// largestCell is the population of the largest cell. The nth largest has 1/n of that population, as
// cities do (Zipf's law; Gabaix, Quarterly Journal of Economics 114, 1999).
const largestCell = 30_000_000

// Inputs returns planner inputs with cells and regions at fixed pseudo-random locations in the
// inhabited latitudes.
func (f Fleet) Inputs(now time.Time) director.Inputs {
	g := rand.New(rand.NewPCG(1, 2))
	place := func() core.Location {
		return core.Location{Lat: int32(g.IntN(80_000_000) - 20_000_000), Lon: int32(g.IntN(360_000_000) - 180_000_000)}
	}
	in := director.Inputs{TTL: 20 * time.Second, Hold: director.DefaultHold, Cells: []core.Cell{{ID: core.UnknownCell}}}
	for c := range cells {
		in.Cells = append(in.Cells, core.Cell{ID: core.CellID(fmt.Sprintf("c%04d", c)), Location: place(), Known: true, Weight: largestCell / int64(c+1)})
	}
	var reports []core.Report
	for r := range f.Regions {
		s := &core.Status{
			Agent: core.AgentID(fmt.Sprintf("r%04d/a", r)), Region: core.RegionID(fmt.Sprintf("r%04d", r)), Epoch: 1, Version: 1, Location: place(),
			Endpoints: []core.Endpoint{{Scheme: "https", Host: "r.test", Port: 443, Addrs: []netip.Addr{netip.AddrFrom4([4]byte{192, 0, 2, byte(r)})}}},
		}
		for m := range f.Models {
			load := uint32(g.IntN(10))
			if f.Full {
				load = uint32((r + m) % 2 * 120)
			}
			s.Models = append(s.Models, core.ModelStatus{Name: core.ModelName(fmt.Sprintf("m%02d", m)), PoolID: uint64(m), Slots: core.Slots(80), InFlight: load, Pods: core.PodCounts{Ready: 10}})
		}
		reports = append(reports, core.Report{Heard: now, Status: s})
	}
	in.Snapshot = core.NewSnapshot(reports)
	in.Latency = latency.Estimates(in.Cells, latency.Places(in.Snapshot), nil)
	in.Verdicts = director.Judge(in, now)
	_, in.Control = director.Plan(in, now)
	return in
}

// Planned is the cost of computing one plan.
type Planned struct {
	Fleet
	Busy time.Duration // CPU time
	// Made is the number of bytes allocated, and Kept the number that the plan retains.
	Made, Kept int64
}

// MeasurePlan benchmarks the planner for about the given duration.
func MeasurePlan(f Fleet, long time.Duration) Planned {
	now := time.Unix(1_800_000_000, 0)
	in := f.Inputs(now)
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	table, _ := director.Plan(in, now)
	runtime.ReadMemStats(&after)
	p := Planned{Fleet: f, Made: int64(after.TotalAlloc - before.TotalAlloc)}
	runtime.GC()
	runtime.ReadMemStats(&after)
	p.Kept = int64(after.HeapAlloc) - int64(before.HeapAlloc)
	runtime.KeepAlive(table)
	spent, began, times := cpuTime(), time.Now(), 0
	for time.Since(began) < long || times == 0 {
		director.Plan(in, now)
		times++
	}
	p.Busy = (cpuTime() - spent) / time.Duration(times)
	return p
}

// PlanTable writes planner costs as a Markdown table.
func PlanTable(w io.Writer, all []Planned) error {
	var b strings.Builder
	b.WriteString("| regions | models | half overloaded | CPU per plan | allocated | retained |\n|---:|---:|---|---:|---:|---:|\n")
	for _, p := range all {
		full := "no"
		if p.Full {
			full = "yes"
		}
		fmt.Fprintf(&b, "| %d | %d | %s | %.1f ms | %.1f MB | %.1f MB |\n", p.Regions, p.Models, full, p.ms(), float64(p.Made)/1e6, float64(p.Kept)/1e6)
	}
	_, err := io.WriteString(w, b.String())
	return err
}

func (p *Planned) ms() float64 { return float64(p.Busy) / 1e6 }

// PlanPanels charts planning time and memory by fleet size. The target line applies to one
// model in 100 regions.
func PlanPanels(all []Planned) []Panel {
	long := Panel{Title: "CPU time per plan in ms (target: 50)", Show: "%.0f", Goal: 50}
	large := Panel{Title: "MB allocated per plan", Show: "%.0f"}
	for _, p := range all {
		name := fmt.Sprintf("%d regions, models: %d", p.Regions, p.Models)
		if p.Full {
			name += ", half overloaded"
		}
		long.Bars = append(long.Bars, Bar{name, p.ms()})
		large.Bars = append(large.Bars, Bar{name, float64(p.Made) / 1e6})
	}
	return []Panel{long, large}
}
