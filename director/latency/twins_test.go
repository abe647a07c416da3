package latency

import (
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestTwinsHaveOneRTTUnlessTheyClearlyDiffer(t *testing.T) {
	cells := []core.Cell{{ID: "GB", Location: at(52, -1), Known: true}}
	trip := func(rtt core.Micros) []core.Trip { return []core.Trip{{A: "a", B: "b", RTT: rtt, Error: 40}} }
	reaches := func(a, b core.Micros, blocks int, scouts bool) []core.Reach {
		out := []core.Reach{{Cell: "GB", Region: "a", RTT: a, Blocks: blocks, Others: blocks, Scouts: scouts}}
		if b > 0 {
			out = append(out, core.Reach{Cell: "GB", Region: "b", RTT: b, Blocks: blocks, Others: blocks, Scouts: scouts})
		}
		return out
	}
	dublin := at(53.35, -6.26)
	for name, c := range map[string]struct {
		b       core.Location
		trips   []core.Trip
		reaches []core.Reach
		nearest string
	}{
		"a short trip between them":    {dublin, trip(300), nil, "ab"},
		"a trip across the city":       {at(53.4, -6.6), trip(9000), nil, "ab"},
		"another city":                 {at(53.27, -9.05), nil, nil, "a"},
		"measured alike":               {dublin, trip(300), reaches(31_000, 27_000, 512, true), "ab"},
		"a few networks differ":        {dublin, nil, reaches(40_000, 20_000, 2, false), "ab"},
		"many networks differ":         {dublin, nil, reaches(40_000, 20_000, 64, false), "b"},
		"both are above the estimate":  {dublin, nil, reaches(60_000, 90_000, 64, false), "a"},
		"only one is measured, lower":  {dublin, nil, reaches(12_000, 0, 4, false), "ab"},
		"only one is measured, higher": {dublin, nil, reaches(70_000, 0, 4, false), "ab"},
		"the other can be explored":    {dublin, nil, reaches(70_000, 0, 256, true), "a"},
	} {
		m := Estimates(cells, []Place{{"a", dublin}, {"b", c.b}}, c.trips)
		m.Reached(c.reaches)
		a, _ := m.RTT(cells[0], "a", dublin)
		b, _ := m.RTT(cells[0], "b", c.b)
		var nearest string
		if a <= b {
			nearest = "a"
		}
		if b <= a {
			nearest += "b"
		}
		if nearest != c.nearest || m.rows[0][0] != a || m.rows[0][1] != b {
			t.Errorf("%s: the RTTs are %d and %d, and the row is %v; want %q nearest", name, a, b, m.rows[0], c.nearest)
		}
	}
}

func TestTwinsAreMeasuredAsWellAsOneRegion(t *testing.T) {
	cells := []core.Cell{{ID: "GB", Location: at(52, -1), Known: true}}
	dublin := at(53.35, -6.26)
	one := Estimates(cells, []Place{{"a", dublin}}, nil)
	one.Reached([]core.Reach{{Cell: "GB", Region: "a", RTT: 80_000, Blocks: 128}})
	twins := Estimates(cells, []Place{{"a", dublin}, {"b", dublin}}, nil)
	twins.Reached([]core.Reach{
		{Cell: "GB", Region: "a", RTT: 80_000, Blocks: 64, Others: 64}, {Cell: "GB", Region: "b", RTT: 80_000, Blocks: 64, Others: 64},
	})
	if got, want := twins.rows[0][0], one.rows[0][0]; got != want {
		t.Errorf("the RTT is %d, want %d", got, want)
	}
}
