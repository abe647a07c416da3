package latency

import (
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// TestBounds checks that unmeasured RTTs are bounded 34 ms below the estimate, above the plausible floor, and only
// for explorable cells.
func TestBounds(t *testing.T) {
	sydney := at(-33, 147)
	cells := []core.Cell{{ID: "AU", Location: sydney, Known: true}, {ID: "JP", Location: at(35.7, 139.7), Known: true}, {ID: core.UnknownCell}}
	places := []Place{{"singapore", at(1.35, 103.8)}, {"mumbai", at(19, 72.9)}, {"melbourne", at(-37.8, 145)}}
	reach := func(r core.Reach) core.Reach { r.Cell = "AU"; return r }
	home := reach(core.Reach{Region: "singapore", RTT: 120_000, Blocks: 512, Scouts: true, Tried: true})
	byMap := Estimates(cells, places, nil).rows[0]
	near := plausibleFloor(Distance(sydney, places[2].Location))
	for _, c := range []struct {
		name  string
		more  []core.Reach
		wants [3]core.Micros // 0 means equal to the row
	}{
		{"one is measured", nil, [3]core.Micros{0, byMap[1] - 34_000, near}},
		{"a few networks arrived without exploration", []core.Reach{reach(core.Reach{Region: "melbourne", RTT: byMap[2], Blocks: 4, Others: 508})}, [3]core.Micros{0, byMap[1] - 34_000, near}},
		{"exploration is complete", []core.Reach{reach(core.Reach{Region: "melbourne", RTT: 60_000, Blocks: 512, Tried: true})}, [3]core.Micros{0, byMap[1] - 34_000, 0}},
		{"they can't be measured there", []core.Reach{reach(core.Reach{Region: "melbourne", Tried: true})}, [3]core.Micros{0, byMap[1] - 34_000, 0}},
		{"the region's RTTs are ignored", []core.Reach{reach(core.Reach{Region: "mumbai", RTT: 1_000, Blocks: 512})}, [3]core.Micros{0, 0, near}},
	} {
		m := Estimates(cells, places, nil)
		m.Reached(append([]core.Reach{home}, c.more...))
		for j, want := range c.wants {
			if want == 0 {
				want = m.rows[0][j]
			}
			if got := m.Bounds()[0][j]; got != want {
				t.Errorf("%s: AU is at least %d µs from %s, want %d", c.name, got, places[j].ID, want)
			}
		}
		if m.Bounds()[1] != nil || m.Bounds()[2] != nil {
			t.Errorf("%s: got bounds for cells that cannot be explored", c.name)
		}
	}
}
