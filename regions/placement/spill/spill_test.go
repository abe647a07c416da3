package spill

import (
	"math"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"
	"pgregory.net/rapid"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// epoch is when these tests begin; nothing in them reads a clock.
var epoch = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

// at is a point of time, in milliseconds.
func at(ms int) time.Time { return epoch.Add(time.Duration(ms) * time.Millisecond) }

// usAgent is the spiller of an agent of the region us.
func usAgent(agent core.AgentID, snapshot func() core.Snapshot) *Spiller {
	return New(Options{Region: "us", Trips: noTrips, Names: noNames, Agent: agent, Snapshot: snapshot})
}

// endpointOf returns a dummy endpoint.
func endpointOf(id core.RegionID) core.Endpoint {
	return core.Endpoint{Scheme: "https", Host: string(id) + ".example.com", Port: 443, Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}
}

// room is a target of a row, with a budget in slots.
func room(id core.RegionID, slots int) core.SpillTarget {
	return core.SpillTarget{Region: id, Endpoint: endpointOf(id), Budget: core.Slots(slots)}
}

func rowFrom(source core.RegionID, m core.ModelName, targets ...core.SpillTarget) core.SpillRow {
	return core.SpillRow{Source: source, Model: m, Targets: targets, Lifetime: director.SpillLifetime}
}

// known is a snapshot of regions on a line of latitude, at their degrees of
// longitude, each with 8 slots of llama.
func known(places map[core.RegionID]int32) func() core.Snapshot {
	return func() core.Snapshot {
		var all []core.Report
		for id, degrees := range places {
			all = append(all, core.Report{Heard: epoch, Status: &core.Status{
				Agent: core.AgentID(id + "/a"), Region: id, Location: core.Location{Lon: degrees * 1_000_000},
				Endpoints: []core.Endpoint{endpointOf(id)},
				Models:    []core.ModelStatus{{Name: "llama", Slots: core.Slots(8), Pods: core.PodCounts{Ready: 1}}},
			}})
		}
		return core.NewSnapshot(all)
	}
}

// TestSpillOverTime walks a gateway in us through time.
func TestSpillOverTime(t *testing.T) {
	type step struct {
		at   int // ms
		row  *core.SpillRow
		from core.RegionID // lease a slot and expect this region, or "none"
		end  core.RegionID // release the oldest lease in this region
		lost bool          // by losing it
		part bool          // after a part of the answer
		m    core.ModelName
	}
	us := func(targets ...core.SpillTarget) *core.SpillRow {
		r := rowFrom("us", "llama", targets...)
		return &r
	}
	other := rowFrom("eu", "llama", room("us", 9))
	mistral := rowFrom("us", "mistral", room("ap", 1))
	for _, c := range []struct {
		what  string
		knows map[core.RegionID]int32
		steps []step
	}{
		{"the row's first has room, then the next, then the nearest is as good as any", nil, []step{
			{at: 0, row: us(room("eu", 2), room("ap", 1))},
			{at: 1, from: "eu"}, {at: 2, from: "eu"}, {at: 3, from: "ap"},
			{at: 4, from: "eu"}, {at: 5, from: "eu"},
			{at: 6, end: "ap"}, {at: 7, from: "ap"},
			{at: 8, end: "eu"}, {at: 9, end: "eu"}, {at: 10, from: "eu"}, // 3 of 2: the nearest again
			{at: 11, end: "eu"}, {at: 12, end: "eu"}, {at: 13, from: "eu"}, {at: 14, from: "eu"},
		}},
		{"a part of a slot is no room", nil, []step{
			{at: 0, row: us(core.SpillTarget{Region: "eu", Endpoint: endpointOf("eu"), Budget: 999}, room("ap", 1))},
			{at: 1, from: "ap"}, {at: 2, from: "eu"},
		}},
		{"the newest row counts", nil, []step{
			{at: 0, row: us(room("eu", 2))}, {at: 1, from: "eu"},
			{at: 2, row: us(room("ap", 2))}, {at: 3, from: "ap"},
			{at: 4, row: us(room("eu", 1), room("ap", 2))}, {at: 5, from: "ap"}, // what it has in eu stays counted
		}},
		{"rows of other sources and models are ignored", nil, []step{
			{at: 0, row: &other}, {at: 1, from: "none"},
			{at: 2, row: &mistral}, {at: 3, from: "none"}, {at: 4, m: "mistral", from: "ap"},
		}},
		{"an empty row is an answer too", map[core.RegionID]int32{"us": 0, "eu": 70}, []step{
			{at: 0, row: us()}, {at: 1, from: "none"},
		}},
		{"an old row gives way to the own plan", map[core.RegionID]int32{"us": 0, "eu": 70, "ap": 140}, []step{
			{at: 0, row: us(room("ap", 9))},
			{at: 1, from: "ap"},
			{at: 29_999, from: "ap"},
			{at: 30_000, from: "eu"}, {at: 30_001, from: "eu"},
			{at: 31_000, row: us(room("ap", 9))}, {at: 31_001, from: "ap"},
		}},
		{"no row ever", map[core.RegionID]int32{"us": 0, "eu": 70, "ap": 140}, []step{
			{at: 0, from: "eu"}, {at: 1, m: "mistral", from: "none"},
		}},
		{"no other region is known", map[core.RegionID]int32{"us": 0}, []step{{at: 0, from: "none"}}},
		{"this region is not known either", map[core.RegionID]int32{"eu": 0}, []step{{at: 0, from: "none"}}},
		{"a lost region is passed over for three seconds", nil, []step{
			{at: 0, row: us(room("eu", 9), room("ap", 9))},
			{at: 1, from: "eu"}, {at: 2, from: "eu"},
			{at: 1000, end: "eu", lost: true},
			{at: 1001, from: "ap"}, {at: 3999, from: "ap"},
			{at: 4000, from: "eu"},
			{at: 4001, end: "eu"}, {at: 4002, from: "eu"}, // an end that is no loss changes nothing
		}},
		{"an answer that breaks off may be a pod's doing there", nil, []step{
			{at: 0, row: us(room("eu", 9), room("ap", 9))},
			{at: 1, from: "eu"}, {at: 1000, end: "eu", lost: true, part: true}, {at: 1001, from: "eu"},
		}},
		{"a loss renews the pause", nil, []step{
			{at: 0, row: us(room("eu", 9), room("ap", 9))},
			{at: 1, from: "eu"}, {at: 2, from: "eu"},
			{at: 1000, end: "eu", lost: true}, {at: 3000, end: "eu", lost: true},
			{at: 5999, from: "ap"}, {at: 6000, from: "eu"},
		}},
		{"all are lost", nil, []step{
			{at: 0, row: us(room("eu", 9), room("ap", 9))},
			{at: 1, from: "eu"}, {at: 2, end: "eu", lost: true},
			{at: 3, from: "ap"}, {at: 4, end: "ap", lost: true},
			{at: 5, from: "none"},
			{at: 3002, from: "eu"},
		}},
		{"a lost region is passed over in the own plan too", map[core.RegionID]int32{"us": 0, "eu": 70, "ap": 140}, []step{
			{at: 0, from: "eu"}, {at: 1, end: "eu", lost: true}, {at: 2, from: "ap"}, {at: 3001, from: "eu"},
		}},
		{"beyond all budgets, a lost region is still passed over", nil, []step{
			{at: 0, row: us(room("eu", 1), room("ap", 1))},
			{at: 1, from: "eu"}, {at: 2, end: "eu", lost: true},
			{at: 3, from: "ap"}, {at: 4, from: "ap"},
		}},
	} {
		t.Run(c.what, func(t *testing.T) {
			s := usAgent("us/a", known(c.knows))
			held := map[core.RegionID][]place.SpillLease{}
			for _, step := range c.steps {
				now := at(step.at)
				switch {
				case step.row != nil:
					s.Heard(now, *step.row)
				case step.end != "":
					end := core.EndServed
					if step.lost {
						end = core.EndPodLost
					}
					held[step.end][0].Done(now, core.Outcome{End: end, SawBytes: step.part})
					held[step.end] = held[step.end][1:]
				default:
					m := step.m
					if m == "" {
						m = "llama"
					}
					s.Replan(now)
					lease, ok := s.Spill(now, core.Query{Request: core.Request{Model: m}}, true)
					got := core.RegionID("none")
					if ok {
						got = lease.Region()
						held[got] = append(held[got], lease)
					}
					if got != step.from {
						t.Fatalf("at %d ms: %s, want %s", step.at, got, step.from)
					}
					if ok && lease.Endpoint().Host != endpointOf(got).Host {
						t.Errorf("at %d ms: %s is at %s", step.at, got, lease.Endpoint().URL())
					}
				}
			}
			// Release every lease twice. No slot may stay counted.
			for _, leases := range held {
				for _, l := range leases {
					l.Done(at(99_000), core.Outcome{End: core.EndServed})
					l.Done(at(99_000), core.Outcome{End: core.EndPodLost})
				}
			}
			if len(s.Out()) != 0 {
				t.Errorf("still in flight: %v", s.Out())
			}
		})
	}
}

// TestOwnPlanIsRenewed checks that fallback rows follow the snapshot while no director is
// reachable.
func TestOwnPlanIsRenewed(t *testing.T) {
	places := map[core.RegionID]int32{"us": 0, "eu": 70}
	calls := 0
	s := usAgent("us/a", func() core.Snapshot { return known(places)() })
	s.opts.Trips = func() []core.Trip { // each plan reads them once
		calls++
		return nil
	}
	spill := func(ms int) core.RegionID {
		lease, ok := s.Spill(at(ms), core.Query{Request: core.Request{Model: "llama"}}, true)
		if !ok {
			return "none"
		}
		lease.Done(at(ms), core.Outcome{End: core.EndServed})
		return lease.Region()
	}
	if got := spill(0); got != "none" || calls != 0 {
		t.Errorf("spills to %s before any plan; requests planned %d times", got, calls)
	}
	s.Replan(at(0))
	if got := spill(0); got != "eu" {
		t.Errorf("spills to %s", got)
	}
	places["br"] = 30
	s.Replan(at(500))
	if got := spill(500); got != "br" || calls != 2 {
		t.Errorf("spills to %s, planned %d times", got, calls)
	}
	s.Heard(at(600), rowFrom("us", "mistral")) // a director's row makes replanning unnecessary
	s.Replan(at(700))
	if calls != 2 {
		t.Errorf("planned %d times although directors speak", calls)
	}
	delete(places, "br")
	delete(places, "eu")
	s.Replan(at(40_000))
	if got := spill(40_000); got != "none" {
		t.Errorf("spills to %s, which is no longer in the snapshot", got)
	}
	places["eu"] = 70
	s.Replan(at(46_000)) // the report dates from time 0
	if got := spill(46_000); got != "none" {
		t.Errorf("spills to %s, whose status is 46 s old", got)
	}
}

// TestSpillKeepsToBudgets checks that no region exceeds its budget while another has room, and
// that any excess goes to the least overloaded.
func TestSpillKeepsToBudgets(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		ids := []core.RegionID{"ap", "br", "eu", "za"}[:rapid.IntRange(1, 4).Draw(t, "regions")]
		budget := map[core.RegionID]int{}
		row := core.SpillRow{Source: "us", Model: "llama", Lifetime: director.SpillLifetime}
		for _, id := range ids {
			budget[id] = rapid.IntRange(0, 3).Draw(t, "slots")
			row.Targets = append(row.Targets, room(id, budget[id]))
		}
		s := usAgent("us/a", known(nil))
		s.Heard(epoch, row)
		used := map[core.RegionID]int{}
		var held []place.SpillLease
		for range rapid.IntRange(1, 40).Draw(t, "steps") {
			if len(held) > 0 && rapid.Bool().Draw(t, "end one") {
				i := rapid.IntRange(0, len(held)-1).Draw(t, "which")
				used[held[i].Region()]--
				held[i].Done(epoch, core.Outcome{End: core.EndServed})
				held = slices.Delete(held, i, i+1)
				continue
			}
			want, least := ids[0], math.MaxInt
			for _, id := range ids {
				if used[id] < budget[id] {
					want = id
					break
				}
				if over := (used[id] + 1) * 1_000_000 / max(1, budget[id]*1000); over < least {
					want, least = id, over
				}
			}
			lease, ok := s.Spill(epoch, core.Query{Request: core.Request{Model: "llama"}}, true)
			if !ok || lease.Region() != want {
				t.Fatalf("got %v, want %s of %v with %v used", lease, want, budget, used)
			}
			used[want]++
			held = append(held, lease)
		}
		for _, l := range held {
			l.Done(epoch, core.Outcome{End: core.EndServed})
		}
		if len(s.Out()) != 0 {
			t.Fatalf("still in flight: %v", s.Out())
		}
	})
}

func TestConcurrentSpill(t *testing.T) {
	s := usAgent("us/a", known(map[core.RegionID]int32{"us": 0, "eu": 70, "ap": 140}))
	s.Heard(epoch, rowFrom("us", "llama", room("eu", 2), room("ap", 2)))
	var wg sync.WaitGroup
	for i := range 8 {
		wg.Go(func() {
			for k := range 200 {
				now := at(k * 300) // beyond the row's life, too
				if i == 0 && k%10 == 0 {
					s.Heard(now, rowFrom("us", "llama", room("ap", 1), room("eu", 1)))
				}
				if lease, ok := s.Spill(now, core.Query{Request: core.Request{Model: "llama"}}, true); ok {
					end := core.EndServed
					if k%50 == i {
						end = core.EndPodLost
					}
					lease.Done(now, core.Outcome{End: end})
				}
			}
		})
	}
	wg.Wait()
	if len(s.Out()) != 0 {
		t.Errorf("still in flight: %v", s.Out())
	}
}

// TestBudgetSplitsEvenly checks that the agents' shares are even and add up to the budget.
func TestBudgetSplitsEvenly(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		budget := core.MilliSlots(rapid.Int64Range(0, 1_000_000).Draw(t, "budget"))
		agents, target := rapid.IntRange(2, 50).Draw(t, "agents"), rapid.IntRange(0, 16).Draw(t, "target")
		sum, least, most := core.MilliSlots(0), budget, core.MilliSlots(0)
		for i := range agents {
			part := partOf(budget, i+target, agents)
			sum, least, most = sum+part, min(least, part), max(most, part)
		}
		if sum != budget/1000*1000 || most-least > core.Slots(1) {
			t.Fatalf("%d agents have %d of %d, from %d to %d", agents, sum, budget, least, most)
		}
	})
	if got := partOf(1500, 3, 1); got != 1500 {
		t.Errorf("of the only agent: %d", got)
	}
}

// TestAgentsShareARow checks that a region's live agents together stay within the budgets.
func TestAgentsShareARow(t *testing.T) {
	heard := map[core.AgentID]time.Time{"us/a": epoch, "us/b": epoch, "us/c": epoch, "eu/a": epoch, "ap/a": epoch}
	snapshot := func() core.Snapshot {
		var all []core.Report
		for agent, at := range heard {
			all = append(all, core.Report{Heard: at, Status: &core.Status{Agent: agent, Region: core.RegionID(agent[:2])}})
		}
		return core.NewSnapshot(all)
	}
	agents := []*Spiller{usAgent("us/a", snapshot), usAgent("us/b", snapshot), usAgent("us/c", snapshot)}
	row := rowFrom("us", "llama", room("eu", 7), room("ap", 1))
	for _, s := range agents {
		s.Heard(epoch, row)
	}
	// spent returns the leases that the agents get within budget, by region.
	spent := func(ms int, agents ...*Spiller) map[core.RegionID]int {
		sum := map[core.RegionID]int{}
		for _, s := range agents {
			s.Divide(at(ms))
			for {
				l, ok := s.Spill(at(ms), core.Query{Request: core.Request{Model: "llama"}}, false)
				if !ok {
					break
				}
				sum[l.Region()]++
			}
		}
		return sum
	}
	if got := spent(10, agents...); got["eu"] != 7 || got["ap"] != 1 {
		t.Errorf("three agents have %v", got)
	}
	// Two of them die with what they had; the third has all after 5 s.
	heard["us/b"] = at(6000)
	if got := spent(4999, agents[1]); len(got) != 0 {
		t.Errorf("before the others are gone: %v", got)
	}
	if got := spent(5001, agents[1]); got["eu"] != 7-2 || got["ap"] != 1 {
		t.Errorf("when the others are gone: %v more", got)
	}
	// An agent missing from its own snapshot still counts itself.
	if got := spent(6000, usAgent("us/d", snapshot)); len(got) != 0 {
		t.Errorf("without a row: %v", got)
	}
	late := usAgent("us/d", snapshot)
	late.Heard(at(6000), row)
	if got := spent(6000, late); got["eu"] != 3 || got["ap"] != 1 {
		t.Errorf("one of two: %v", got)
	}
}

// TestAFullRegionIsPassedOver for a model, for as long as a busy pool takes to have room
// again.
func TestAFullRegionIsPassedOver(t *testing.T) {
	s := usAgent("us/a", known(nil))
	for _, m := range []core.ModelName{"llama", "mistral"} {
		s.Heard(epoch, rowFrom("us", m, room("eu", 9), room("ap", 9)))
	}
	for _, step := range []struct {
		at   int
		m    core.ModelName
		end  core.End
		want core.RegionID
	}{
		{0, "llama", core.EndNotStarted, "eu"},
		{1, "llama", core.EndServed, "ap"},
		{1, "mistral", core.EndServed, "eu"},
		{249, "llama", core.EndServed, "ap"},
		{250, "llama", core.EndServed, "eu"},
	} {
		l, ok := s.Spill(at(step.at), core.Query{Request: core.Request{Model: step.m}}, false)
		if !ok || l.Region() != step.want {
			t.Errorf("at %d ms %s goes to %v, want %s", step.at, step.m, l, step.want)
			continue
		}
		l.Done(at(step.at), core.Outcome{End: step.end})
	}
}

// TestModelStaysKnownAfterRowExpires checks that a model stays known after its row expires.
func TestModelStaysKnownAfterRowExpires(t *testing.T) {
	s := usAgent("us/a", known(map[core.RegionID]int32{"us": 0, "eu": 70}))
	if s.Knows("llama") {
		t.Error("a model is known before any status lists it")
	}
	s.Replan(epoch)
	s.Heard(epoch, rowFrom("us", "mistral"))
	if !s.Knows("llama") || !s.Knows("mistral") || s.Knows("other") {
		t.Error("the known models do not match the rows")
	}
	if _, ok := s.Row(at(60_000), "mistral"); ok || !s.Knows("mistral") {
		t.Error("an expired row is still used, or its model is unknown")
	}
}

// TestSpillRespectsRegionRestriction checks that a region restriction holds regardless of capacity.
func TestSpillRespectsRegionRestriction(t *testing.T) {
	s := usAgent("us/a", known(nil))
	s.Heard(at(0), rowFrom("us", "llama", room("ap", 9), room("eu", 0)))
	for only, want := range map[core.RegionID]core.RegionID{"eu": "eu", "sa": ""} {
		lease, ok := s.Spill(at(1), core.Query{Request: core.Request{Model: "llama", AllowedRegions: []core.RegionID{only}}}, true)
		if ok != (want != "") || ok && lease.Region() != want {
			t.Errorf("one that only %s may serve is sent on: %v", only, ok)
		}
	}
}

func TestConversationReturnsToItsRegion(t *testing.T) {
	s := New(Options{Region: "us", Trips: noTrips, Names: noNames, Agent: "us/a", Snapshot: known(nil), Prefixes: new(prefix.Index)})
	for i, step := range []struct {
		eu, ap int // budgets
		blocks []uint64
		want   core.RegionID
	}{
		{0, 9, []uint64{1, 2}, "ap"},
		{9, 9, []uint64{1, 2, 3}, "ap"}, // although eu comes first and has room again
		{9, 9, []uint64{4, 5}, "eu"},
		{9, 0, []uint64{1, 2, 3, 6}, "eu"}, // a cached prefix does not override a budget
	} {
		s.Heard(epoch, rowFrom("us", "llama", room("eu", step.eu), room("ap", step.ap)))
		lease, ok := s.Spill(epoch, core.Query{Request: core.Request{Model: "llama", Prefix: step.blocks}}, false)
		if !ok || lease.Region() != step.want {
			t.Fatalf("step %d: got %+v, want %s", i, lease, step.want)
		}
		lease.Done(epoch, core.Outcome{End: core.EndServed})
	}
}

var emptyTable = names.Of("")

func noNames() *names.Table { return emptyTable }

func noTrips() []core.Trip { return nil }
