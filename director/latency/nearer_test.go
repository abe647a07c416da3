package latency

import (
	"math"
	"slices"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
)

var (
	newYork, losAngeles = at(40.7, -74), at(34, -118.2)

	states = core.Cell{ID: "US", Location: at(38, -92), Known: true, Towns: []core.Town{
		{At: newYork, Share: 500}, {At: at(41.9, -87.6), Share: 250}, {At: losAngeles, Share: 200}, {At: at(47.6, -122.3), Share: 50},
	}}
	coasts = []Place{{"east", at(38.9, -77.5)}, {"west", at(45.8, -119.7)}, {"canada", at(45.5, -73.6)}, {"ireland", at(53.4, -6.3)}}
)

// TestPerNetworkRegionSelection checks region selection for one network in a country whose default is east.
func TestPerNetworkRegionSelection(t *testing.T) {
	m := Estimates([]core.Cell{states}, append([]Place{{"without the model", at(40, -83)}}, coasts...), nil).
		Among(func(id core.RegionID) bool { return id != "without the model" })
	type ms = map[core.RegionID]core.Micros
	for _, c := range []struct {
		name               string
		trips              ms
		was, nearer, trial core.RegionID
	}{
		{"New York", ms{"east": 15}, "", "", ""},
		{"Chicago, or a slow line", ms{"east": 40}, "", "", ""},
		{"California, or a very slow one", ms{"east": 70}, "", "", "west"},
		{"California", ms{"east": 70, "west": 30}, "", "west", ""},
		{"a very slow line", ms{"east": 70, "west": 130}, "", "", ""},
		{"arrived without an RTT", ms{"east": 70, "west": 0}, "", "", ""},
		{"too little to go", ms{"east": 50, "west": 45}, "", "", ""},
		{"enough to stay", ms{"east": 50, "west": 45}, "west", "west", ""},
		{"not any more", ms{"east": 50, "west": 51}, "west", "", ""},
		{"a provider with a shorter route", ms{"east": 40, "canada": 20}, "", "canada", ""},
		{"a third is as near", ms{"east": 70, "west": 40, "canada": 38}, "west", "west", ""},
		{"east has forgotten", ms{"west": 30}, "west", "west", ""},
		{"the network has moved since", ms{"west": 75}, "west", "west", "east"},
		{"west is lost for a while", ms{"east": 70}, "west", "west", "west"},
		{"its region was removed", ms{"east": 15}, "south", "", ""},
		{"only one region's report", ms{"west": 5}, "", "", ""},
		{"a false RTT for a network in New York", ms{"east": 25, "west": 1}, "", "", ""},
		{"a false RTT from overseas", ms{"east": 60, "ireland": 45}, "", "", ""},
		{"the same of a very slow line", ms{"east": 150, "west": 200, "ireland": 70}, "", "", ""},
		{"absurd", ms{"east": 15, "west": math.MaxInt64 / 1000, "canada": -1}, "", "", ""},
	} {
		var all []core.Reach
		for id, rtt := range c.trips {
			all = append(all, core.Reach{Region: id, RTT: rtt * 1000})
		}
		came := func(id core.RegionID) bool { _, is := c.trips[id]; return is }
		if nearer, trial := m.Nearer("US", all, c.was), m.Promising("US", all, came); nearer != c.nearer || trial != c.trial {
			t.Errorf("%s: nearer to %q, to be tried at %q; want %q and %q", c.name, nearer, trial, c.nearer, c.trial)
		}
		if again := m.Promising("US", all, func(id core.RegionID) bool { return came(id) || id == c.trial }); again != "" {
			t.Errorf("%s: after %q it is to be tried at %q", c.name, c.trial, again)
		}
	}
}

func TestLargeCountryUsesTownLocations(t *testing.T) {
	rtt, _ := Prior{}.RTT(states, "", states.Location)
	if next := Estimate(states.Towns[1].At, states.Location); rtt <= next || rtt >= Estimate(losAngeles, states.Location) {
		t.Errorf("a region in its middle is at %d µs, and its nearest town at %d", rtt, next)
	}
	m := Estimates([]core.Cell{states}, coasts, nil)
	for region, want := range map[core.RegionID]core.Location{"west": losAngeles, "ireland": newYork} {
		if got, _ := m.Toward("US", region); got != want {
			t.Errorf("Toward(%s) = %v, want %v", region, got, want)
		}
	}
}

// TestSlowNetworksKeepRegion checks that unmeasured regions keep their order and do not look nearer to a slow
// network.
func TestSlowNetworksKeepRegion(t *testing.T) {
	m := Estimates([]core.Cell{{ID: "US~west", Location: losAngeles, Known: true}}, coasts, nil)
	m.Reached([]core.Reach{{Cell: "US~west", Region: "west", RTT: 120_000, Blocks: 1}})
	if r := m.rows[0]; r[1] != 120_000 || !slices.IsSorted([]core.Micros{r[1], r[0] - 1, r[2] - 2, r[3] - 3}) {
		t.Errorf("east, west, canada and ireland are at %v", r)
	}
}
