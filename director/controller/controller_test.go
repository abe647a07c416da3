package controller

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// epoch is the start time of these tests.
var epoch = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

var (
	dublin   = core.Location{Lat: 53_350_000, Lon: -6_260_000}
	virginia = core.Location{Lat: 38_940_000, Lon: -77_450_000}
)

// fixture is a controller and two regions that serve one model.
type fixture struct {
	*Controller
	now       time.Time
	statuses  map[core.RegionID]*core.Report
	found     Findings
	overrides []override.Override
}

func cellsOf(ids ...core.CellID) Settings {
	s := Settings{TTL: 20 * time.Second, Hold: director.DefaultHold}
	for _, id := range append(ids, core.UnknownCell) {
		c := core.Cell{ID: id, Weight: 1}
		if id != core.UnknownCell {
			c.Known, c.Location = true, dublin
		}
		s.Cells = append(s.Cells, c)
	}
	slices.SortFunc(s.Cells, func(a, b core.Cell) int { return strings.Compare(string(a.ID), string(b.ID)) })
	return s
}

func newFixture() *fixture {
	s := &fixture{Controller: New(cellsOf("IE"), director.Control{}), now: epoch, statuses: map[core.RegionID]*core.Report{}, found: Findings{}}
	for i, id := range []core.RegionID{"eu", "us"} {
		s.statuses[id] = &core.Report{Heard: s.now, Status: &core.Status{
			Agent: core.AgentID(id), Region: id, Epoch: 1, Version: 1, Location: []core.Location{dublin, virginia}[i],
			Endpoints: []core.Endpoint{{Scheme: "https", Host: string(id), Port: 443, Addrs: []netip.Addr{netip.AddrFrom4([4]byte{192, 0, 2, byte(i)})}}},
			Models: []core.ModelStatus{{
				Name: "llama", Slots: core.Slots(24), SlotsSource: core.SlotsConfigured, Pods: core.PodCounts{Ready: 3},
			}},
		}}
	}
	return s
}

// receive delivers a fresh status from a region.
func (s *fixture) receive(id core.RegionID, change func(*core.Status)) {
	status := *s.statuses[id].Status
	status.Models = slices.Clone(status.Models)
	status.Version++
	if change != nil {
		change(&status)
	}
	s.statuses[id] = &core.Report{Status: &status, Heard: s.now}
}

func (s *fixture) step() (Change, bool) {
	return s.Step(s.now, core.NewSnapshot([]core.Report{*s.statuses["eu"], *s.statuses["us"]}), s.found.Probes(), s.overrides)
}

// TestStepsOverTime checks which steps produce a plan.
func TestStepsOverTime(t *testing.T) {
	s := newFixture()
	both := func(change func(*core.Status)) func() {
		return func() { s.receive("us", nil); s.receive("eu", change) }
	}
	none := func() {}
	for _, step := range []struct {
		what  string
		after time.Duration
		do    func()
		want  string // "", planned, or urgent, with the verdicts that changed
	}{
		{"the first", 0, none, "urgent eu:unknown→ready us:unknown→ready"},
		{"at once again", 0, none, ""},
		{"soon", JudgeEvery, both(nil), ""},
		{"load waits", JudgeEvery, both(func(s *core.Status) { s.Models[0].InFlight = 24 }), ""},
		{"for its time", PlanEvery - 2*JudgeEvery, none, "planned"},
		{"the last pod goes", JudgeEvery, both(func(s *core.Status) { s.Models[0].Pods = core.PodCounts{Gone: 3} }), "urgent"},
		{"the pods return", JudgeEvery, both(func(s *core.Status) { s.Models[0].Pods = core.PodCounts{Ready: 3} }), "urgent"},
		{"a drain", JudgeEvery, both(func(s *core.Status) { s.Draining = true }), "urgent eu:ready→draining"},
		{"its end", JudgeEvery, both(func(s *core.Status) { s.Draining = false }), "urgent eu:draining→ready"},
		{"one probe fails", JudgeEvery, func() { s.found.Of("eu").Record(s.now, false) }, ""},
		{"another", JudgeEvery, func() { s.found.Of("eu").Record(s.now, false) }, "urgent eu:ready→degraded"},
		{"the status also goes stale", director.StaleAfter, func() { s.receive("us", nil) }, "urgent eu:degraded→lost"},
		{"other cells", JudgeEvery, func() { s.Configure(cellsOf("GB", "IE")) }, "urgent"},
	} {
		s.now = s.now.Add(step.after)
		step.do()
		c, planned := s.step()
		got := ""
		switch {
		case planned != (c.Table != nil):
			t.Errorf("%s: planned is %v with the table %v", step.what, planned, c.Table)
		case c.Urgent:
			got = "urgent"
		case planned:
			got = "planned"
		}
		for _, v := range c.Verdicts {
			got += fmt.Sprintf(" %s:%v→%v", v.Region, v.Before, v.State)
		}
		if got != step.want {
			t.Errorf("%s: %q, want %q", step.what, got, step.want)
		}
	}
}

// TestRestartRestoresPlannerState checks that a new controller resumes from saved planner state.
func TestRestartRestoresPlannerState(t *testing.T) {
	s := newFixture()
	s.found.Of("eu").Record(s.now, false)
	s.found.Of("eu").Record(s.now, false)
	s.now = s.now.Add(director.StaleAfter)
	s.receive("us", nil)
	s.step()
	s.Controller = New(cellsOf("IE"), s.Control())
	s.receive("eu", nil)
	s.found.Of("eu").Record(s.now.Add(time.Millisecond), true)
	c, _ := s.step()
	if v := c.Table.Place("eu").Verdict; v.State != director.Lost {
		t.Errorf("one answer after a restart, and a region that was lost is %v", v.State)
	}
}

// TestControllersAreDeterministic checks that equal inputs give equal table hashes regardless of map order.
func TestControllersAreDeterministic(t *testing.T) {
	live := func() (hashes []uint64, end director.Control) {
		s, random := newFixture(), rand.New(rand.NewPCG(3, 4))
		for range 600 {
			s.now = s.now.Add(JudgeEvery)
			for range random.IntN(50) {
				s.Decided("llama", []core.CellID{"IE", core.UnknownCell}[random.IntN(2)], 1)
			}
			for _, id := range []core.RegionID{"eu", "us"} {
				if random.IntN(4) == 0 {
					s.found.Of(id).Record(s.now, random.IntN(3) > 0)
				}
				if random.IntN(6) == 0 {
					s.receive(id, func(st *core.Status) {
						m := &st.Models[0]
						m.InFlight, m.Queued, m.Arrivals = random.Uint32N(25), random.Uint32N(9), m.Arrivals+uint64(random.IntN(30))
					})
				}
			}
			if c, planned := s.step(); planned {
				hashes = append(hashes, c.Table.Hash)
			}
		}
		return hashes, s.Control()
	}
	one, left := live()
	other, right := live()
	if !slices.Equal(one, other) || !reflect.DeepEqual(left, right) {
		t.Error("controllers with equal inputs differ")
	}
	if len(slices.Compact(one)) < 20 {
		t.Errorf("%d plans, of which hardly any differ", len(one))
	}
}

// TestPlanUsesMeasurements checks that the next plan uses measured RTTs and demand.
func TestPlanUsesMeasurements(t *testing.T) {
	s := newFixture()
	client := core.Client{Unit: netip.MustParsePrefix("192.0.2.0/24"), Cell: "IE"}
	goes := func() core.RegionID {
		s.now = s.now.Add(PlanEvery)
		s.receive("eu", nil)
		s.receive("us", nil)
		c, planned := s.step()
		if !planned {
			t.Fatal("no plan in its time")
		}
		if got := c.Inputs.Demand.Cells["llama"]["IE"]; got != s.measured.Arrivals["llama"]["IE"] {
			t.Errorf("the plan is for %d requests, want %d", got, s.measured.Arrivals["llama"]["IE"])
		}
		d, ok := director.Decide(c.Table, "llama", client)
		if !ok {
			t.Fatal("no decision")
		}
		return d.Candidates[0].Region
	}
	if got := goes(); got != "eu" {
		t.Errorf("by the map the client goes to %s", got)
	}
	s.Measured(Measured{
		Reaches:  []core.Reach{{Cell: "IE", Region: "eu", RTT: 150_000, Blocks: 100}, {Cell: "IE", Region: "us", RTT: 60_000, Blocks: 100}},
		Arrivals: map[core.ModelName]map[core.CellID]int64{"llama": {"IE": 300}},
	})
	if got := goes(); got != "us" {
		t.Errorf("measured the client goes to %s", got)
	}
	s.Measured(Measured{})
	if got := goes(); got != "eu" {
		t.Errorf("by the map again the client goes to %s", got)
	}
}

// TestFreezeIgnoresNewRTTs checks that a freeze ignores new RTTs, even after reconfiguration, unless the
// controller started during it.
func TestFreezeIgnoresNewRTTs(t *testing.T) {
	s := newFixture()
	near := func(id core.RegionID) {
		far := map[core.RegionID]core.RegionID{"eu": "us", "us": "eu"}[id]
		s.Measured(Measured{Reaches: []core.Reach{{Cell: "IE", Region: id, RTT: 60_000, Blocks: 100}, {Cell: "IE", Region: far, RTT: 150_000, Blocks: 100}}})
	}
	want := func(when string, to core.RegionID) {
		t.Helper()
		s.now = s.now.Add(PlanEvery)
		s.receive("eu", nil)
		s.receive("us", nil)
		c, _ := s.step()
		if d, _ := director.Decide(c.Table, "llama", core.Client{Unit: netip.MustParsePrefix("192.0.2.0/24"), Cell: "IE"}); d.Candidates[0].Region != to {
			t.Errorf("%s: the client goes to %s, want %s", when, d.Candidates[0].Region, to)
		}
	}
	near("us")
	want("before", "us")
	s.overrides = []override.Override{{Do: override.Freeze, Owner: "alice", Reason: "a test", At: override.Next(s.now, 0), Expires: s.now.Add(time.Hour)}}
	want("at once", "us")
	near("eu")
	want("frozen", "us")
	s.Configure(cellsOf("GB", "IE"))
	want("with other cells", "us")
	s.Controller = New(cellsOf("IE"), s.Control())
	near("us")
	want("anew", "us")
	near("eu")
	want("recomputed, with measurements", "eu")
	near("us")
	s.overrides = nil
	want("after it", "us")
}

// TestHoldDownRequiresUnanimousLoss checks that hold-down is skipped if a live peer reached the region throughout.
func TestHoldDownRequiresUnanimousLoss(t *testing.T) {
	for _, c := range []struct {
		name      string
		overrides bool
		before    time.Duration // before the recovery
		held      bool
	}{
		{"no peer reports", false, 0, true},
		{"a peer still reaches the region", true, time.Second, false},
		{"the peer's report has expired", true, time.Minute, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newFixture()
			s.step()
			for range 2 {
				s.found.Of("eu").Record(s.now, false)
			}
			s.now = s.now.Add(director.StaleAfter)
			s.receive("us", nil)
			s.step()
			if s.Control().Verdicts[0].State != director.Lost {
				t.Fatal("it is not lost")
			}
			if c.overrides {
				s.Heard(s.now, director.Shared{By: "ns2", Steady: []core.RegionID{"eu", "us"}})
			}
			s.now = s.now.Add(max(time.Second, c.before))
			s.receive("eu", nil)
			s.receive("us", nil)
			for i := range 2 {
				s.found.Of("eu").Record(s.now.Add(time.Duration(i)), true)
			}
			s.step()
			if v := s.Control().Verdicts[0]; v.State != director.Ready || v.Held() != c.held {
				t.Errorf("it is %v, and held is %v, want %v", v.State, v.Held(), c.held)
			}
			if steady := slices.Contains(s.Control().Steady, "eu"); steady == c.held {
				t.Errorf("to others it is steady: %v", steady)
			}
		})
	}
}
