package latency

import (
	"reflect"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Frankfurt, London and New York, of which London is to be far from New York by a detour.
var fleet = []Place{{"fra", at(50.11, 8.68)}, {"lon", at(51.51, -0.13)}, {"nyc", at(40.71, -74.01)}}

func TestMeasuredRegionRTTs(t *testing.T) {
	m := Estimates(nil, fleet, []core.Trip{
		{A: "fra", B: "lon", RTT: 15_000, Error: 40},
		{A: "lon", B: "nyc", RTT: 40_000, Error: 40},   // light takes 56 ms
		{A: "fra", B: "nyc", RTT: 900_000, Error: 900}, // disputed by one end
		{A: "lon", B: "sea", RTT: 40_000, Error: 40},   // unknown region
	})
	for _, c := range []struct {
		from, to   int
		rtt        core.Micros
		confidence core.Permille
	}{
		{0, 1, 15_000, 960},
		{1, 0, 15_000, 960},
		{1, 2, Estimate(fleet[1].Location, fleet[2].Location) - lastMile, OfEstimate},
		{0, 2, Estimate(fleet[0].Location, fleet[2].Location) - lastMile, OfEstimate},
	} {
		from, to := fleet[c.from], fleet[c.to]
		rtt, confidence := m.RTT(core.Cell{ID: core.CellAt(from.ID), Location: from.Location, Known: true}, to.ID, to.Location)
		if rtt != c.rtt || confidence != c.confidence {
			t.Errorf("%s to %s: %d µs at %d, want %d at %d", from.ID, to.ID, rtt, confidence, c.rtt, c.confidence)
		}
	}
}

// TestMeshCorrectsNearbyClients checks that a region's residual corrects nearby clients, fading with distance
// and capped at maxCorrection.
func TestMeshCorrectsNearbyClients(t *testing.T) {
	cells := []core.Cell{
		{ID: "at the region", Location: fleet[1].Location, Known: true},
		{ID: "Paris", Location: at(48.86, 2.35), Known: true},
		{ID: "Madrid", Location: at(40.42, -3.70), Known: true},
		{ID: core.UnknownCell},
	}
	ocean := Estimate(fleet[1].Location, fleet[2].Location)
	for _, c := range []struct {
		name string
		rtt  core.Micros
		more [4]core.Micros // correction of the RTT to New York
	}{
		{"a detour", ocean - lastMile + 50_000, [4]core.Micros{50_000, 42_671, 30_644, 0}},
		{"a false RTT", ocean + 900_000, [4]core.Micros{100_000, 85_343, 61_288, 0}},
		{"faster than light", 1_000, [4]core.Micros{}},
	} {
		m := Estimates(cells, fleet, []core.Trip{{A: "lon", B: "nyc", RTT: c.rtt, Error: 30}})
		for i, cell := range cells {
			for _, to := range fleet {
				got, _ := m.RTT(cell, to.ID, to.Location)
				want, _ := Prior{}.RTT(cell, to.ID, to.Location)
				if to.ID == "nyc" {
					want += c.more[i]
				}
				if got != want {
					t.Errorf("%s: %s to %s: %d µs, want %d", c.name, cell.ID, to.ID, got, want)
				}
			}
		}
	}
}

// TestRenewed checks that Renewed discards all earlier measurements.
func TestRenewed(t *testing.T) {
	cells := []core.Cell{{ID: "FR", Location: at(48.86, 2.35), Known: true}, {ID: core.UnknownCell}}
	now := []core.Trip{{A: "fra", B: "lon", RTT: 15_000, Error: 40}}
	m := Estimates(cells, fleet, []core.Trip{{A: "lon", B: "nyc", RTT: 90_000, Error: 40}})
	m.Reached([]core.Reach{{Cell: "FR", Region: "lon", RTT: 12_000, Blocks: 64, Scouts: true}})
	if got, want := m.Renewed(now), Estimates(cells, fleet, now); !reflect.DeepEqual(got, want) {
		t.Errorf("%+v\nwant %+v", got, want)
	}
}
