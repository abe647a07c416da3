package director

import (
	"math"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// randomWorld generates up to most random regions, starting with a.
func randomWorld(t *rapid.T, most int) *world {
	w, at := newWorld(), rapid.Permutation([]int32{0, 1, 2, 3, 4, 5, 6, 7, 8, 9}).Draw(t, "at")
	for i, id := range []core.RegionID{"a", "b", "c", "d", "e"}[:rapid.IntRange(1, most).Draw(t, "regions")] {
		w.region(id, at[i], model("llama", rapid.IntRange(1, 200).Draw(t, "slots"), uint32(rapid.IntRange(0, 200).Draw(t, "in-flight")), uint32(rapid.IntRange(0, 20).Draw(t, "queued"))))
	}
	return w
}

// eachBucket calls each with the region index of every bucket of every cell.
func eachBucket(s *Service, each func(cell, bucket int, region uint16)) {
	for c := range s.rows {
		split := s.Split(c)
		for b, r := range split.Draw {
			each(c, b, r)
		}
		if split.Turns != nil {
			for b, r := range split.Turns {
				each(c, b, r)
			}
		}
	}
}

// TestANewRegionMovesOnlyWhatItTakes checks that adding a region increases no other region's load and, given
// capacity, moves clients only to it. Unlocated clients may swap to keep shares exact.
func TestANewRegionMovesOnlyWhatItTakes(t *testing.T) {
	const trade = rowEntries / 8
	rapid.Check(t, func(t *rapid.T) {
		w := randomWorld(t, 4)
		w.in.Settled = true
		before, _ := planned(w.inputs(), epoch)
		w.region("x", 10, model("llama", rapid.IntRange(1, 200).Draw(t, "slots"), 0, 0))
		after, _ := planned(w.inputs(), epoch)
		for _, m := range []core.ModelName{"llama", core.Apex} {
			was, is := before.Services[m], after.Services[m]
			room := true
			for i, had := range was.Supply {
				if room = room && had.Home < had.Capacity*8/10; is.Supply[i].Planned > had.Planned+core.MilliSlots(len(was.Supply)) { // they are rounded
					t.Fatalf("%s: %s has %d with the new region, %d before", m, before.Regions[i].ID, is.Supply[i].Planned, had.Planned)
				}
			}
			if !room {
				continue
			}
			for c := range was.rows {
				old, now := was.Split(c).Draw, is.Split(c).Draw
				strayed := 0
				for b := range old {
					if now[b] != old[b] && after.Regions[now[b]].ID != "x" {
						strayed++
					}
				}
				if strayed > trade || strayed > 0 && w.in.Cells[c].Known {
					t.Fatalf("%s: %d buckets of cell %d go elsewhere, and not to the new region", m, strayed, c)
				}
			}
		}
	})
}

// TestDrainedRegionGetsNoTraffic checks that a drained region gets neither answers nor spillover while another has
// the model.
func TestDrainedRegionGetsNoTraffic(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := randomWorld(t, 5)
		var orders []override.Override
		for _, r := range w.reps {
			if rapid.Bool().Draw(t, "drained") {
				orders = append(orders, override.Override{Do: override.Drain, Region: r.Status.Region})
			}
			w.probe(r.Status.Region, rapid.IntRange(0, 3).Draw(t, "failed"), rapid.IntRange(0, 1).Draw(t, "answered"))
		}
		table := w.orders(orders...).plan(epoch)
		for _, m := range []core.ModelName{"llama", core.Apex} {
			s := table.Services[m]
			if s.Barred != (len(orders) == len(w.reps)) {
				t.Fatalf("%s: barred %v with %d of %d drained", m, s.Barred, len(orders), len(w.reps))
			}
			if s.Barred {
				continue
			}
			eachBucket(s, func(c, _ int, r uint16) {
				if s.Supply[r].Tier == Closed {
					t.Fatalf("%s: cell %d gets %s, which is drained", m, c, table.Regions[r].ID)
				}
			})
		}
		for _, r := range w.reps {
			for _, row := range SpillRows(table, w.in.Latency, r.Status.Region) {
				for _, to := range row.Targets {
					if table.Services[row.Model].Supply[indexOf(table.Regions, to.Region)].Tier == Closed {
						t.Fatalf("%s: gateways of %s send to %s, which is drained", row.Model, row.Source, to.Region)
					}
				}
			}
		}
	})
}

// TestKnownModelAlwaysResolves checks that a known model always resolves to a region of the best tier.
func TestKnownModelAlwaysResolves(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w, now := randomWorld(t, 5), epoch
		w.plan(now)
		for range 30 {
			now = now.Add(time.Duration(rapid.IntRange(100, 20_000).Draw(t, "ms")) * time.Millisecond)
			id := w.reps[rapid.IntRange(0, len(w.reps)-1).Draw(t, "region")].Status.Region
			switch rapid.IntRange(0, 4).Draw(t, "what") {
			case 0:
				w.probe(id, rapid.IntRange(1, 9).Draw(t, "failed"), 0)
			case 1:
				w.probe(id, 0, 3).heard(id, now)
			case 2:
				w.status(id).Models = nil
			case 3:
				w.status(id).Models = []core.ModelStatus{model("llama", rapid.IntRange(0, 9).Draw(t, "slots"), 3, 0)}
			case 4:
				w.orders(override.Override{Do: override.Drain, Region: id})
			}
			s := w.plan(now).Services["llama"]
			if s == nil || len(s.rows) == 0 {
				t.Fatalf("%v: the model is gone", now.Sub(epoch))
			}
			best := s.best()
			eachBucket(s, func(c, _ int, r uint16) {
				if s.Supply[r].Tier != best {
					t.Fatalf("%v: cell %d gets region %d of %+v", now.Sub(epoch), c, r, s.Supply)
				}
			})
		}
	})
}

// TestExtremeCapacityAndLoad checks that extreme reported values cause neither negative load nor routing outside the best
// tier.
func TestExtremeCapacityAndLoad(t *testing.T) {
	count := rapid.OneOf(rapid.Just(int64(0)), rapid.Int64Range(0, 1000), rapid.Int64Range(0, math.MaxInt64), rapid.Just(int64(math.MaxInt64)))
	few := func(t *rapid.T, what string) uint32 { return uint32(min(count.Draw(t, what), math.MaxUint32)) }
	rapid.Check(t, func(t *rapid.T) {
		w := randomWorld(t, 5)
		came := map[core.RegionID]int64{}
		for _, r := range w.reps {
			for range rapid.IntRange(1, 3).Draw(t, "models") {
				m := model(rapid.SampledFrom([]core.ModelName{"llama", "mistral"}).Draw(t, "model"), 1, few(t, "in-flight"), few(t, "queued"))
				m.Slots, m.Wait, m.Residence = core.MilliSlots(count.Draw(t, "slots")), core.Micros(count.Draw(t, "wait")), core.Micros(count.Draw(t, "residence"))
				r.Status.Models = append(r.Status.Models, m)
			}
			came[r.Status.Region] = count.Draw(t, "came")
		}
		w.in.Demand = Demand{
			Cells: map[core.ModelName]map[core.CellID]int64{"llama": {"c1": count.Draw(t, "asked"), "c7": count.Draw(t, "asked")}},
			Mix:   map[core.ModelName]int64{"llama": count.Draw(t, "mix"), "mistral": count.Draw(t, "mix")},
			Came:  map[core.ModelName]map[core.RegionID]int64{"llama": came},
		}
		for n := range 3 { // each plan uses the previous one's state
			table := w.plan(epoch.Add(time.Duration(n) * time.Second))
			for m, s := range table.Services {
				for i, have := range s.Supply {
					if min(have.Capacity, have.Load, have.Home, have.Given, have.Planned) < 0 {
						t.Fatalf("%s: %s has %+v", m, table.Regions[i].ID, have)
					}
				}
				best := s.best()
				eachBucket(s, func(c, _ int, r uint16) {
					if int(r) >= len(s.Supply) || s.Supply[r].Tier != best {
						t.Fatalf("%s: cell %d gets region %d of %+v", m, c, r, s.Supply)
					}
				})
			}
		}
	})
}

// TestForgedCountsAreContained checks that forged maximal counts for one cell do not reroute other cells.
func TestForgedCountsAreContained(t *testing.T) {
	w := newWorld().region("a", 1, model("llama", 100, 40, 0)).region("b", 5, model("llama", 100, 40, 0)).region("c", 9, model("llama", 100, 40, 0))
	w.in.Demand.Cells = map[core.ModelName]map[core.CellID]int64{"llama": {"c1": 18_014_398_509_480, "c5": 1000, "c9": 1000}}
	table := w.plan(epoch.Add(wellHeard))
	if b, c := share(table, "llama", 5, "b"), share(table, "llama", 9, "c"); b != rowEntries || c != rowEntries {
		t.Errorf("b has %d of %d of its own cell, c %d", b, rowEntries, c)
	}
}
