package latency

import (
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// TestBeside checks the detection of mislocated networks.
func TestBeside(t *testing.T) {
	places := []Place{{"singapore", at(1.35, 103.8)}, {"oregon", at(45.8, -119.7)}, {"virginia", at(38.9, -77.5)}, {"ireland", at(53.4, -6.3)}, {"tokyo", at(35.7, 139.7)}}
	cells := []core.Cell{{ID: "AU", Location: at(-33, 147), Known: true}, {ID: "GB", Location: at(52, -1), Known: true}, {ID: "office", Location: at(-33, 147), Known: true}}
	type trips = map[core.RegionID]core.Micros
	for _, c := range []struct {
		name    string
		country core.CellID
		trips   trips
		want    core.RegionID
		agreed  bool
	}{
		{"RTTs fit the GeoIP location", "AU", trips{"singapore": 105_000, "oregon": 190_000}, "", false},
		{"only one region's report", "AU", trips{"oregon": 5_000}, "oregon", false},
		{"far from its assigned region", "AU", trips{"singapore": 170_000, "oregon": 5_000}, "oregon", true},
		{"too near to two", "AU", trips{"virginia": 70_000, "oregon": 5_000}, "oregon", true},
		{"a false RTT for a correctly located network", "AU", trips{"singapore": 105_000, "oregon": 5_000}, "", false},
		{"a smaller false RTT", "AU", trips{"singapore": 105_000, "oregon": 60_000}, "oregon", false},
		{"a false RTT for a network on a slow link", "AU", trips{"singapore": 145_000, "oregon": 5_000}, "oregon", false},
		{"on the other side of the Atlantic", "GB", trips{"ireland": 78_000, "virginia": 4_000}, "virginia", true},
		{"a region equally far from both locations is no evidence", "AU", trips{"tokyo": 139_000, "oregon": 5_000}, "oregon", false},
		{"an operator-defined cell", "office", trips{"singapore": 170_000, "oregon": 5_000}, "", false},
		{"unknown country", "XX", trips{"singapore": 170_000, "oregon": 5_000}, "", false},
	} {
		m := Estimates(cells, places, nil)
		var all []core.Reach
		for id, rtt := range c.trips {
			all = append(all, core.Reach{Region: id, RTT: rtt})
		}
		if got, agreed := m.Beside(c.country, all); got != c.want || agreed != c.agreed {
			t.Errorf("%s: beside %q, agreed %v; want %q, %v", c.name, got, agreed, c.want, c.agreed)
		}
	}
	// A region that reports implausible RTTs for everyone is ignored.
	m := Estimates(cells, places, nil)
	m.Reached([]core.Reach{{Cell: "AU", Region: "oregon", RTT: 1_000, Blocks: 100}})
	if got, _ := m.Beside("AU", []core.Reach{{Region: "singapore", RTT: 170_000}, {Region: "oregon", RTT: 5_000}}); got != "" {
		t.Errorf("a network was relocated to %s, whose RTTs are ignored", got)
	}
}
