package node

import (
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/clientstats"
	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/director/node/statefile"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/clients"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
)

// TestMislocatedNetworkIsRelocated checks that an Oregon network that GeoIP puts in Australia is relocated for
// good, that no other network moves, and that a false report moves nothing.
func TestMislocatedNetworkIsRelocated(t *testing.T) {
	slowtest.SkipSlow(t, "it is a long run of daemons that shorter tests cover")
	earth, err := geo.Default()
	if err != nil {
		t.Fatal(err)
	}
	units := earth.Samples(func(id core.CellID) int { return 40 }, 0)["AU"]
	declared, err := earth.WithOverrides([]geo.Override{{Prefix: units[0], Country: "AU"}})
	if err != nil {
		t.Fatal(err)
	}
	truth := map[core.RegionID]core.Micros{"singapore": 170_000, "oregon": 5_000}
	for _, c := range []struct {
		name string
		ways map[core.RegionID]core.Micros // the network's RTTs
		set  func(*settings)
		last core.RegionID
	}{
		{"it is in Oregon", truth, nil, "oregon"},
		{"Oregon lies", map[core.RegionID]core.Micros{"singapore": 105_000, "oregon": 5_000}, nil, "singapore"},
		{"the operator has placed it", truth, func(s *settings) { s.geo = declared }, "singapore"},
		{"correction is off", truth, func(s *settings) { s.correct = false }, "singapore"},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newRig(t).region("singapore", core.Location{Lat: 1_350_000, Lon: 103_820_000}, serves("llama", 240, 10)).
				region("oregon", core.Location{Lat: 45_840_000, Lon: -119_700_000}, serves("llama", 240, 10))
			if c.set != nil {
				c.set(r.set)
			}
			tables, seen := map[core.RegionID]*clients.Table{"singapore": clients.New(r.now), "oregon": clients.New(r.now)}, clientstats.New()
			var known *clientstats.Result
			r.surveyed = func() *clientstats.Result { return known }
			moves, last := 0, core.RegionID("")
			for at := time.Duration(0); at < 45*time.Minute; at += clientstats.Every {
				r.publishAll(nil)
				r.after(clientstats.Every)
				w := r.state.Load()
				for i, unit := range units {
					d, _ := director.Decide(w.table, "llama", w.geo.Locate(unit.Addr()))
					to, ways := d.Candidates[0].Region, map[core.RegionID]core.Micros{"singapore": 105_000, "oregon": 190_000}
					switch {
					case i > 0 && to != "singapore":
						t.Fatalf("after %v %v is sent to %s", at, unit, to)
					case i == 0:
						ways = c.ways
						tables["oregon"].Arrived(r.now, unit.Addr(), "llama", ways["oregon"])
						if to != last {
							moves, last = moves+1, to
						}
					}
					tables[to].Arrived(r.now, unit.Addr(), "llama", ways[to])
				}
				for id, table := range tables {
					seen.Take(r.now, string(id), id, table.Since(r.now, seen.Cursor(string(id))))
				}
				known = new(seen.Survey(r.now, []string{"oregon", "singapore"}, w.geo, w.latencyModel()))
			}
			if last != c.last || moves > 2 {
				t.Errorf("in the end it is sent to %s, after %d answers; want %s", last, moves, c.last)
			}
		})
	}
}

// TestFreezeKeepsRelocations checks that relocations do not change during a freeze, even across a reload.
func TestFreezeKeepsRelocations(t *testing.T) {
	earth, err := geo.Default()
	if err != nil {
		t.Fatal(err)
	}
	r := three(t)
	first, second := netip.MustParsePrefix("81.2.69.0/24"), netip.MustParsePrefix("81.2.70.0/24")
	var known *clientstats.Result
	r.surveyed = func() *clientstats.Result { return known }
	want := func(when string, moved ...netip.Prefix) {
		t.Helper()
		r.publishAll(nil)
		r.after(time.Second)
		for _, unit := range []netip.Prefix{first, second} {
			cell := r.state.Load().geo.Cell(unit.Addr())
			if beside := cell != cell.Home(); beside != slices.Contains(moved, unit) {
				t.Errorf("%s: %v is in %s", when, unit, cell)
			}
		}
	}
	known = &clientstats.Result{Misplaced: []clientstats.Misplaced{{Network: first, Cell: "GB", Region: "us-east", Moved: true}}}
	want("found", first)
	r.issued = []override.Override{{Do: override.Freeze, Owner: "alice", Reason: "a test", At: override.Next(r.now, 0), Expires: r.now.Add(time.Hour)}}
	want("frozen", first)
	known = &clientstats.Result{Nearer: []clientstats.Nearer{{Network: second, Cell: "GB", Region: "us-east"}}}
	want("another is found", first)
	set := *r.set
	set.geo, set.ttl = earth, 10*time.Second
	r.pending.Store(&set)
	want("reconfigured", first)
	r.issued = nil
	r.publishAll(nil)
	r.after(time.Second)
	want("after it", second)
}

// TestRelocationsSurviveRestart checks that a restored relocation is served, explained and saved again.
func TestRelocationsSurviveRestart(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	o := m.options()
	o.StateFile = filepath.Join(t.TempDir(), "state")
	owner := statefile.Owner{Zone: "inference.test.", Member: "ns1", Fleet: o.Gossip.Roots.IDs()}
	moved := clientstats.Misplaced{Network: netip.MustParsePrefix("81.2.69.0/24"), Cell: "GB", Region: "us-east", RTT: 3_000, Moved: true, Since: time.Now(), Known: time.Now()}
	known := clientstats.Memory{Misplaced: []clientstats.Misplaced{moved}, Nearer: map[core.CellID][]netip.Prefix{"GB~us-east": {netip.MustParsePrefix("81.2.71.0/24")}}}
	if err := statefile.Save(o.StateFile, statefile.State{Owner: owner, Memory: known}); err != nil {
		t.Fatal(err)
	}
	d := m.director(o)
	m.agent("eu-west", dublin, serves("llama", 24, 0))
	m.agent("us-east", virginia, serves("llama", 24, 0))
	for client, want := range map[string]string{
		"81.2.69.160": `"cell":"GB@us-east","found":"measured RTTs, which are too low for GB, where database`,
		"81.2.71.160": `"cell":"GB~us-east","found":"database`,
		"81.2.70.160": `"cell":"GB","found":"database`,
	} {
		rhumbtest.Eventually(t, waitLimit, func() bool {
			_, text := get(t, d.adminURL()+"/api/v1/explain?model=llama&client="+client)
			first := `"candidates":[{"region":"eu-west"`
			if strings.ContainsAny(want, "@~") {
				first = `"candidates":[{"region":"us-east"`
			}
			return strings.Contains(text, want) && strings.Contains(text, first)
		}, client+" is answered by where it is")
	}
	d.stop()
	if err := d.end(); err != nil {
		t.Fatal(err)
	}
	if s, err := statefile.Load(o.StateFile, owner); err != nil || len(s.Misplaced) != 1 || s.Misplaced[0].Network != moved.Network || len(s.Nearer["GB~us-east"]) != 1 {
		t.Errorf("it keeps %+v: %v", s.Memory, err)
	}
}
