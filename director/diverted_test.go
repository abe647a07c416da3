package director

import (
	"reflect"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestDiverted(t *testing.T) {
	type counts = map[core.CellID]int64
	east := func(slots int) Diversion { return Diversion{"east": {"llama": core.Slots(slots)}} }
	for _, c := range []struct {
		name   string
		counts counts
		change func(*world)
		want   Diversion
	}{
		{"all clients are near the empty region", counts{"c9": 50}, nil, east(40)},
		{"a quarter of them are", counts{"c0": 75, "c8": 25}, nil, east(10)},
		{"none is, so it may stay at zero", counts{"c0": 5}, nil, Diversion{}},
		{"clients of unknown location", counts{core.UnknownCell: 50}, nil, Diversion{}},
		{"a trace of old requests", counts{"c0": 999, "c9": 1}, nil, Diversion{}},
		{"the region is drained", counts{"c9": 50}, func(w *world) { w.status("east").Draining = true }, nil},
		{"the region has enough pods", counts{"c9": 50}, func(w *world) { w.status("east").Models[0] = model("llama", 100, 0, 0) }, nil},
		{"only the apex was resolved", nil, func(w *world) { w.in.Demand.Cells[core.Apex] = counts{"c9": 3} }, east(40)},
		{"agents cannot see client addresses", counts{core.UnknownCell: 500}, func(w *world) {
			w.in.Control.Asked.Cells = map[core.ModelName]counts{"llama": {"c0": 3, "c9": 1}}
		}, east(10)},
		{"half of the requests may not use the region", counts{"c9": 50}, func(w *world) {
			w.in.Hosts = []Host{{Label: "us", Model: "llama", Only: []core.RegionID{"west"}}}
			w.in.Demand.Hosts, w.in.Demand.Cells["/us"] = map[string]int64{"us": million / 2}, counts{"c9": 25}
		}, east(20)},
	} {
		w := newWorld().region("west", 0, model("llama", 100, 40, 0)).region("east", 9, model("llama", 0, 0, 0))
		w.in.Demand.Cells = map[core.ModelName]counts{"llama": c.counts}
		if c.change != nil {
			c.change(w)
		}
		if got := w.diverted(); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}

// Demand must not collapse when the first pod of a region starts: the load that does not fit stays diverted.
func TestDivertedByOverflow(t *testing.T) {
	w := newWorld().region("west", 0, model("llama", 100, 34, 0)).region("east", 9, model("llama", 8, 6, 0))
	w.in.Demand.Cells = map[core.ModelName]map[core.CellID]int64{"llama": {"c9": 10_000}}
	const want = 40_000 - 6_800 // all the load, less 85% of eight slots
	if got := w.diverted(); len(got) != 1 || got["east"]["llama"] < want-500 || got["east"]["llama"] > want+500 {
		t.Errorf("got %v, want about %d for east", got, want)
	}
}

func (w *world) diverted() Diversion {
	in := w.inputs()
	in.Verdicts = Judge(in, epoch)
	table, _ := Plan(in, epoch)
	return Diverted(table, in)
}
