package latency

import (
	"fmt"
	"slices"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestReached(t *testing.T) {
	tokyo := at(35.7, 139.7)
	cells := []core.Cell{
		{ID: "JP", Location: tokyo, Known: true}, {ID: "GB", Location: at(52, -1), Known: true},
		{ID: "office", Location: tokyo, Known: true}, {ID: core.UnknownCell},
	}
	reach := func(cell core.CellID, rtt core.Micros, blocks, others int) core.Reach {
		return core.Reach{Cell: cell, Region: "lon", RTT: rtt, Blocks: blocks, Others: others}
	}
	home := reach("GB", 25_000, 100, 0)
	// Estimates are 247 ms from Japan, of which light takes 96, and 25 from Britain.
	for _, c := range []struct {
		name    string
		reaches []core.Reach
		more    [3]core.Micros // by how much the estimates change
	}{
		{"nothing measured", nil, [3]core.Micros{}},
		{"a few of a few", []core.Reach{reach("JP", 347_052, 10, 0)}, [3]core.Micros{50_000}},
		{"a few of many", []core.Reach{reach("JP", 347_052, 10, 90)}, [3]core.Micros{10_000}},
		{"all", []core.Reach{reach("JP", 347_052, 990, 0)}, [3]core.Micros{99_000}},
		{"an absurdly high RTT", []core.Reach{reach("JP", 1_900_000, 10, 0)}, [3]core.Micros{100_000}},
		{"half of them a little nearer", []core.Reach{reach("JP", 217_052, 50, 50), home}, [3]core.Micros{-15_000, 85}},
		{"impossibly near for a country", []core.Reach{reach("JP", 90_000, 50, 0), home}, [3]core.Micros{-45_000, 85}},
		{"a few networks elsewhere", []core.Reach{reach("JP", 5_000, 16, 84), home}, [3]core.Micros{0, 85}},
		{"a country that is elsewhere", []core.Reach{reach("JP", 5_000, 99, 0), home}, [3]core.Micros{0, 85}},
		{"some of an office that are elsewhere", []core.Reach{reach("office", 20_000, 2, 2), home}, [3]core.Micros{0, 85}},
		{"an office that is elsewhere", []core.Reach{reach("office", 20_000, 4, 0), home}, [3]core.Micros{0, 85, -227_052}},
		{"a proxy in front of the region", []core.Reach{reach("JP", 1_000, 100, 0), reach("GB", 1_000, 40, 0)}, [3]core.Micros{}},
		{"unknown cells", []core.Reach{reach("XX", 1_000, 100, 0), reach(core.UnknownCell, 1_000, 100, 0)}, [3]core.Micros{}},
	} {
		m := Estimates(cells, fleet, nil)
		m.Reached(c.reaches)
		for i, cell := range cells {
			for _, to := range fleet {
				got, confidence := m.RTT(cell, to.ID, to.Location)
				want, before := Prior{}.RTT(cell, to.ID, to.Location)
				changed := to.ID == "lon" && i < len(c.more) && c.more[i] != 0
				if changed {
					want += c.more[i]
				}
				if got != want || changed != (confidence > before) {
					t.Errorf("%s: %s to %s is %d µs at %d, want %d (by the map %d)", c.name, cell.ID, to.ID, got, confidence, want, before)
				}
			}
		}
		if got, want := m.Refused("lon"), c.name == "a proxy in front of the region"; got != want {
			t.Errorf("%s: the region is refused: %v", c.name, got)
		}
	}
}

// TestLeast checks that the minimum RTT allows for a country's 2,500 km radius and does not apply to
// operator-defined cells.
func TestLeast(t *testing.T) {
	tokyo := at(35.7, 139.7)
	m := Estimates([]core.Cell{{ID: "JP", Location: tokyo, Known: true}, {ID: "office", Location: tokyo, Known: true}}, fleet, nil)
	for cell, want := range map[core.CellID]core.Micros{"JP": Floor(Distance(tokyo, fleet[1].Location) - 2_500_000), "office": 0, "FR": 0} {
		if got := m.Least(cell, "lon"); got != want {
			t.Errorf("%s: %d µs, want %d", cell, got, want)
		}
	}
}

// TestFalseRTTReports checks that implausible RTT reports attract no clients, and plausible ones only those that lose
// little.
func TestFalseRTTReports(t *testing.T) {
	cells := []core.Cell{{ID: "office", Location: at(48.9, 2.4), Known: true}} // in Paris
	for id, place := range map[core.CellID]core.Location{
		"US": at(37, -93), "BR": at(-19, -46), "AR": at(-34, -61), "ZA": at(-28, 28), "GB": at(52, -1), "DE": at(51, 10), "EG": at(30, 31), "JP": at(36, 138),
	} {
		cells = append(cells, core.Cell{ID: id, Location: place, Known: true})
	}
	places := []Place{{"virginia", at(38.9, -77.5)}, {"ireland", at(53.4, -6.3)}, {"tokyo", at(35.7, 139.7)}}
	first := func(m *Matrix, c core.Cell) (id core.RegionID) {
		best := core.Micros(1 << 40)
		for _, p := range places {
			if rtt, _ := m.RTT(c, p.ID, p.Location); rtt < best {
				id, best = p.ID, rtt
			}
		}
		return id
	}
	truth := Estimates(cells, places, nil)
	for _, liar := range places {
		for percent := core.Micros(0); percent <= 150; percent += 5 { // of the physical minimum
			reaches := []core.Reach{{Cell: "office", Region: "ireland", RTT: 18_000, Blocks: 64, Others: 64}}
			if liar.ID == "ireland" {
				reaches = nil
			}
			for _, c := range cells {
				rtt := Floor(Distance(c.Location, liar.Location)) * percent / 100
				reaches = append(reaches, core.Reach{Cell: c.ID, Region: liar.ID, RTT: max(1, rtt), Blocks: 8192})
			}
			m := Estimates(cells, places, nil)
			m.Reached(reaches)
			for _, c := range cells {
				got, want := first(m, c), first(truth, c)
				if got == want {
					continue
				}
				further, _ := truth.RTT(c, liar.ID, liar.Location)
				next, _ := truth.RTT(c, want, places[slices.IndexFunc(places, func(p Place) bool { return p.ID == want })].Location)
				if percent < 133 || further-next > 45_000 {
					t.Errorf("%s reports %d %% of the minimum RTT: %s goes to %s instead of %s, %v farther", liar.ID, percent, c.ID, got, want, (further - next).Duration())
				}
			}
		}
	}
}

// BenchmarkReached is a hundred regions that have measured all of three hundred cells.
func BenchmarkReached(b *testing.B) {
	for _, name := range []string{"US-%d", "office-%d"} {
		b.Run(name, func(b *testing.B) {
			var cells []core.Cell
			var places []Place
			var reaches []core.Reach
			for i := range 100 {
				places = append(places, Place{core.RegionID(fmt.Sprint(i)), at(float64(i%50), float64(3*i-150))})
			}
			for i := range 300 {
				c := core.Cell{ID: core.CellID(fmt.Sprintf(name, i)), Location: at(float64(i%60), float64(i-180)), Known: true}
				cells = append(cells, c)
				for _, p := range places {
					reaches = append(reaches, core.Reach{Cell: c.ID, Region: p.ID, RTT: Estimate(c.Location, p.Location) * 9 / 10, Blocks: 16})
				}
			}
			m := Estimates(cells, places, nil)
			for b.Loop() {
				m.Reached(reaches)
			}
		})
	}
}
