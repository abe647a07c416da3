package director

import (
	"maps"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// period is a range of seconds since the start of a test. A negative start means "since always".
type period struct{ from, until int }

// rehomings plans once a second for three minutes, calling change before each plan. It returns, by region, the
// second of the first request to close llama's connections and the period in which those connections were opened.
func rehomings(t *testing.T, w *world, change func(second int)) map[core.RegionID][2]period {
	t.Helper()
	var h Rehomer
	out := map[core.RegionID][2]period{}
	for second := range 180 {
		now := epoch.Add(time.Duration(second) * time.Second)
		for _, r := range w.reps {
			w.heard(r.Status.Region, now).probe(r.Status.Region, 0, 9)
		}
		change(second)
		table := w.plan(now)
		h.Observe(table)
		for _, p := range table.Regions {
			rows := SpillRows(table, w.in.Latency, p.ID)
			table.SetRehome(rows, now)
			for _, row := range rows {
				if row.Rehome == (core.AgeRange{}) {
					continue
				}
				sent, known := out[p.ID]
				if !known {
					sent[0].from = second
				}
				sent[0].until = second + 1
				sent[1] = period{max(-1, second-int(row.Rehome.Max/time.Second)), second - int(row.Rehome.Min/time.Second)}
				out[p.ID] = sent
			}
		}
	}
	return out
}

func TestRehome(t *testing.T) {
	load := func(w *world, id core.RegionID, n uint32) { w.status(id).Models[0].InFlight = n }
	for name, tt := range map[string]struct {
		change func(w *world, second int)
		want   map[core.RegionID][2]period // when the request is sent, and when the connections were opened
	}{
		"nothing changes": {func(*world, int) {}, nil},
		"a surge ends": {func(w *world, s int) {
			if load(w, "west", 30); s >= 20 && s < 60 {
				load(w, "west", 100)
			}
		}, map[core.RegionID][2]period{"east": {{77, 107}, {20, 67}}}},
		"a surge continues": {func(w *world, s int) {
			if s >= 20 {
				load(w, "west", 100)
			}
		}, nil},
		"a region is full every ten seconds": {func(w *world, s int) {
			if load(w, "west", 30); s%10 == 0 {
				load(w, "west", 100)
			}
		}, nil},
		// The region is back at 40 s and in hold-down until 55 s. Its traffic ramps up until 85 s, and all its
		// clients fit from 66 s.
		"a lost region returns": {func(w *world, s int) {
			if s >= 20 && s < 40 {
				w.heard("west", epoch).probe("west", 9, 0)
			}
		}, map[core.RegionID][2]period{"east": {{85, 115}, {20, 73}}}},
		"a nearer region appears": {func(w *world, s int) {
			if s == 20 {
				w.region("centre", 3, model("llama", 100, 0, 0)).heard("centre", epoch.Add(20*time.Second))
			}
		}, map[core.RegionID][2]period{"west": {{37, 67}, {-1, 27}}, "east": {{37, 67}, {-1, 27}}}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld().region("west", 0, model("llama", 100, 30, 0)).region("east", 9, model("llama", 200, 30, 0))
			w.in.TTL = DefaultTTL
			w.in.Demand.Cells = map[core.ModelName]map[core.CellID]int64{}
			got := rehomings(t, w, func(s int) {
				tt.change(w, s)
				w.in.Demand.Cells["llama"] = map[core.CellID]int64{"c0": 100 * int64(w.status("west").Models[0].InFlight), "c9": 3000}
			})
			if !maps.Equal(got, tt.want) {
				t.Errorf("got %v, want %v", got, tt.want)
			}
		})
	}
}
