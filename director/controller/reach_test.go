package controller

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/clientstats"
	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/clients"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
)

var (
	tokyo     = core.Location{Lat: 35_690_000, Lon: 139_690_000}
	singapore = core.Location{Lat: 1_350_000, Lon: 103_820_000}
	oregon    = core.Location{Lat: 45_840_000, Lon: -119_700_000}
)

// network is a set of client prefixes with their true RTTs.
type network struct {
	cell  core.CellID
	units int
	ways  map[core.RegionID]core.Micros
	also  core.RegionID // region that gets a few requests regardless of routing
}

// cellMap maps an address to the cell numbered by its second byte.
type cellMap []core.Cell

func (cells *cellMap) Cell(a netip.Addr) core.CellID { return (*cells)[a.As4()[1]].ID }

// simulateRouting simulates the loop of routing, counting and planning. It calls moved when a cell's answer changes and
// returns the final answers.
func simulateRouting(t *testing.T, places map[core.RegionID]core.Location, cells []core.Cell, span time.Duration,
	networks func(at time.Duration) []network, moved func(at time.Duration, cell core.CellID, from, to core.RegionID),
) map[core.CellID]core.RegionID {
	t.Helper()
	s := newFixture()
	s.Controller = New(Settings{TTL: 20 * time.Second, Hold: director.DefaultHold, Cells: cells}, director.Control{})
	by := cellMap(cells)
	tables, reader, there := map[core.RegionID]*clients.Table{}, clientstats.New(), []string{}
	var reports []core.Report
	for id, at := range places {
		tables[id] = clients.New(epoch)
		status := *s.statuses["eu"].Status
		status.Agent, status.Region, status.Location = core.AgentID(id), id, at
		reports = append(reports, core.Report{Status: &status})
		s.found.Of(id).Record(epoch, true)
		there = append(there, string(id))
	}
	answers := map[core.CellID]core.RegionID{}
	for at := time.Duration(0); at < span; at += time.Second {
		now := epoch.Add(at)
		for n, x := range networks(at) {
			cell := slices.IndexFunc(cells, func(c core.Cell) bool { return c.ID == x.cell })
			for _, to := range []core.RegionID{answers[x.cell], x.also} {
				for i := range x.units {
					if to != "" {
						tables[to].Arrived(now, netip.AddrFrom4([4]byte{10 + byte(n), byte(cell), byte(i), 1}), "llama", x.ways[to])
					}
				}
			}
		}
		if at%clientstats.Every == 0 {
			for id, table := range tables {
				reader.Take(now, string(id), id, table.Since(now, reader.Cursor(string(id))))
			}
			r := reader.Sum(now, there, &by)
			s.Measured(Measured{Reaches: r.Reaches, Arrivals: r.Arrivals, Came: r.Came})
		}
		for i := range reports {
			reports[i].Heard = now
		}
		change, planned := s.Step(now, core.NewSnapshot(reports), s.found.Probes(), nil)
		if !planned {
			t.Fatalf("no plan after %v", at)
		}
		for _, c := range cells {
			d, _ := director.Decide(change.Table, "llama", core.Client{Unit: netip.MustParsePrefix("10.0.0.0/24"), Cell: c.ID})
			got, before := d.Candidates[0].Region, answers[c.ID]
			if answers[c.ID] = got; c.Known && before != "" && got != before {
				moved(at, c.ID, before, got)
			}
		}
	}
	return answers
}

// TestMeasuredRTTOverridesEstimate gives an office cell in Tokyo a 20 ms link to Oregon, estimated at 140 ms. It must
// be routed there within a minute, and no other cell may move.
func TestMeasuredRTTOverridesEstimate(t *testing.T) {
	for _, units := range []int{1, 4} {
		t.Run(fmt.Sprint(units), func(t *testing.T) { checkMeasuredRTTWins(t, units) })
	}
}

func checkMeasuredRTTWins(t *testing.T, units int) {
	const line = 30 * time.Second // when the link comes up
	near := map[core.RegionID]core.Micros{"singapore": 70_000, "oregon": 45_000}
	var moved time.Duration
	last := simulateRouting(t, map[core.RegionID]core.Location{"singapore": singapore, "oregon": oregon}, []core.Cell{
		{ID: "JP", Location: tokyo, Known: true, Weight: 100},
		{ID: "US", Location: core.Location{Lat: 39_000_000, Lon: -98_000_000}, Known: true, Weight: 100},
		{ID: "office", Location: tokyo, Known: true, Weight: 1},
		{ID: core.UnknownCell},
	}, 3*time.Minute, func(at time.Duration) []network {
		office := network{cell: "office", units: units, ways: near}
		if at >= line {
			office.ways, office.also = map[core.RegionID]core.Micros{"singapore": 70_000, "oregon": 20_000}, "oregon"
		}
		return []network{{cell: "JP", units: 20, ways: near}, {cell: "US", units: 20, ways: near}, office}
	}, func(at time.Duration, cell core.CellID, from, to core.RegionID) {
		if cell != "office" || to != "oregon" || moved > 0 {
			t.Errorf("after %v %s is answered with %s, and no longer with %s", at, cell, to, from)
		}
		moved = at
	})
	if last["JP"] != "singapore" || last["US"] != "oregon" || last["office"] != "oregon" || moved < line || moved > line+time.Minute {
		t.Errorf("final answers %v, changed at %v; the link came up at %v", last, moved, line)
	}
	t.Logf("by the map %v; moved after %v", latency.Estimate(tokyo, oregon).Duration(), moved-line)
}

// TestMeasurementsDoNotCauseFlapping checks that measurements move a country at most once, or there and back if the new
// region proves farther than estimated.
func TestMeasurementsDoNotCauseFlapping(t *testing.T) {
	slowtest.SkipSlow(t, "it computes at length in one goroutine")
	sydney := core.Location{Lat: -33_000_000, Lon: 147_000_000} // Australia's population centroid
	cells := []core.Cell{
		{ID: "AU", Location: sydney, Known: true, Weight: 100},
		{ID: "US", Location: core.Location{Lat: 39_000_000, Lon: -98_000_000}, Known: true, Weight: 100},
		{ID: core.UnknownCell},
	}
	for _, c := range []struct {
		name     string
		networks []network
		most     int // moves
		last     core.RegionID
	}{
		{"16 of 266 networks are in Oregon", []network{
			{cell: "AU", units: 250, ways: map[core.RegionID]core.Micros{"singapore": 105_000, "oregon": 190_000}},
			{cell: "AU", units: 16, ways: map[core.RegionID]core.Micros{"singapore": 170_000, "oregon": 5_000}, also: "oregon"},
			{cell: "US", units: 20, ways: map[core.RegionID]core.Micros{"singapore": 210_000, "oregon": 45_000}},
		}, 0, "singapore"},
		{"a detour to the nearest", []network{
			{cell: "AU", units: 250, ways: map[core.RegionID]core.Micros{"singapore": 250_000, "oregon": 190_000}},
		}, 1, "oregon"},
		{"a longer one to the next", []network{
			{cell: "AU", units: 250, ways: map[core.RegionID]core.Micros{"singapore": 250_000, "oregon": 290_000}},
		}, 2, "singapore"},
	} {
		t.Run(c.name, func(t *testing.T) {
			moves := 0
			last := simulateRouting(t, map[core.RegionID]core.Location{"singapore": singapore, "oregon": oregon}, cells, 30*time.Minute,
				func(time.Duration) []network { return c.networks },
				func(at time.Duration, _ core.CellID, from, to core.RegionID) {
					moves++
					t.Logf("after %v to %s, and no longer to %s", at, to, from)
				})
			if moves > c.most || last["AU"] != c.last {
				t.Errorf("%d moves, and in the end to %s; want %d at most, to %s", moves, last["AU"], c.most, c.last)
			}
		})
	}
}
