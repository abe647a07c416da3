package director

import (
	"slices"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestRelativeRegionSpeed(t *testing.T) {
	const s = core.Micros(1_000_000)
	for _, c := range []struct {
		name string
		in   []core.Micros // service times
		want relativeSpeed
	}{
		{"alone", []core.Micros{4 * s}, relativeSpeed{1000}},
		{"service times are unknown", []core.Micros{0, 0, 0}, relativeSpeed{1000, 1000, 1000}},
		{"all alike but for their clients", []core.Micros{4 * s, 5 * s, 5*s - 1}, relativeSpeed{1000, 1000, 1000}},
		{"one twice as fast", []core.Micros{4 * s, 2 * s, 4 * s}, relativeSpeed{1000, 2000, 1000}},
		{"one four times as slow", []core.Micros{4 * s, 16 * s, 4 * s}, relativeSpeed{1000, 250, 1000}},
		{"of two the faster counts", []core.Micros{4 * s, 16 * s}, relativeSpeed{1000, 250}},
		{"one is not known", []core.Micros{4 * s, 0, 12 * s}, relativeSpeed{1000, 1000, 333}},
		{"absurd", []core.Micros{1, 4 * s, 3600 * s}, relativeSpeed{10_000, 1000, 100}},
	} {
		all := make([]Supply, len(c.in))
		for i, r := range c.in {
			all[i].Residence = r
		}
		if got := relativeSpeeds(all, Fit); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
	last := core.Permille(1000)
	for r := s; r < 20*s; r += s / 100 { // speed is continuous and non-increasing
		x := speedVersusMedian(r, s)
		if x > last || last-x > 25 {
			t.Fatalf("at %v it goes from %d to %d", r, last, x)
		}
		last = x
	}
}

// TestCapacityScalesWithServiceTime checks that slots with four times the service time count as a quarter of the
// capacity.
func TestCapacityScalesWithServiceTime(t *testing.T) {
	w := newWorld()
	w.in.Settled = true
	for i, id := range []core.RegionID{"fast", "slow"} {
		m := model("llama", 100, []uint32{10, 100}[i], 0)
		m.Residence = []core.Micros{2e6, 8e6}[i]
		w.region(id, []int32{9, 0}[i], m).probe(id, 0, 2)
	}
	w.in.Demand.Cells = map[core.ModelName]map[core.CellID]int64{"llama": {"c0": 1_000_000}}
	table := w.plan(epoch)
	// In fast-GPU slots, demand is 10 + 100/4 and the slow region's target is 85% of 100/4.
	if got, want := share(table, "llama", 0, "slow"), rowEntries*21/35; got < want-3 || got > want+3 {
		t.Errorf("the slow one has %d of %d buckets, want %d", got, rowEntries, want)
	}
	if s := table.Services["llama"].Supply[1]; s.Planned < 84_000 || s.Planned > 86_000 {
		t.Errorf("it is planned to have %d thousandths of its own slots, want 85000", s.Planned)
	}
}

// Demand is divided among cells by their requests. The load of long requests must not be put down to a cell that sends many short ones.
func TestLongRequestsElsewhereMoveNoClients(t *testing.T) {
	w := newWorld()
	w.in.Settled = true
	short, long := model("llama", 20, 10, 0), model("llama", 200, 100, 0)
	short.Residence, long.Residence = 2e6, 20e6
	w.region("short", 0, short).probe("short", 0, 2).region("long", 9, long).probe("long", 0, 2)
	w.in.Demand.Cells = map[core.ModelName]map[core.CellID]int64{"llama": {"c0": 1_000_000, "c9": 1_000_000}}
	if got := share(w.plan(epoch), "llama", 0, "short"); got != rowEntries {
		t.Errorf("the half-empty region keeps %d of its %d buckets", got, rowEntries)
	}
}

// TestOverflowTieIsStable checks that a new region moves no load between two old ones that are equally far from an
// overflowing cell.
func TestOverflowTieIsStable(t *testing.T) {
	type region struct {
		at       int32
		slots    int
		inFlight uint32
	}
	for _, c := range []struct {
		old      []region
		newSlots int
	}{
		{[]region{{8, 38, 17}, {1, 1, 50}, {7, 11, 7}, {2, 49, 10}}, 2},
		{[]region{{8, 4, 2}, {6, 3, 5}, {0, 11, 3}}, 3},
		{[]region{{4, 10, 0}, {7, 7, 14}, {3, 4, 3}, {0, 8, 6}}, 1},
		{[]region{{7, 35, 103}, {8, 107, 73}, {0, 160, 29}}, 29},
	} {
		w := newWorld()
		w.in.Settled = true
		for i, r := range c.old {
			w.region(idsOf("abcd")[i], r.at, model("llama", r.slots, r.inFlight, 0))
		}
		before, _ := planned(w.inputs(), epoch)
		w.region("x", 10, model("llama", c.newSlots, 0, 0))
		after, _ := planned(w.inputs(), epoch)
		for i, had := range before.Services["llama"].Supply {
			if has := after.Services["llama"].Supply[i]; has.Planned > had.Planned {
				t.Errorf("%v: %s has %d with the new region, %d before", c.old, before.Regions[i].ID, has.Planned, had.Planned)
			}
		}
	}
}
