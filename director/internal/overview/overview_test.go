package overview

import (
	"context"
	"fmt"
	"math"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/director/controller"
	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
)

var noon = time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)

// pool returns a model with pods of 10 slots each.
func pool(name core.ModelName, pods int, load uint32) core.ModelStatus {
	return core.ModelStatus{Name: name, Slots: core.Slots(10 * pods), InFlight: load, Pods: core.PodCounts{Ready: uint16(pods)}}
}

// report returns a region's status at noon. The region is on the equator.
func report(id core.RegionID, lon int32, models ...core.ModelStatus) core.Report {
	return core.Report{Heard: noon, Status: &core.Status{
		Agent: core.AgentID(id + "/a"), Region: id, Epoch: 1, Location: core.Location{Lon: lon * 1e6}, Models: models,
		Endpoints: []core.Endpoint{{Scheme: "http", Host: string(id) + ".test", Port: 80, Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}},
	}}
}

// fleet returns three regions of 100 slots for llama, each with the given load and an equal share of the clients. The
// region eu is nearer to us than to ap, and is the only one with mistral.
func fleet(load uint32) *director.Inputs {
	in := &director.Inputs{TTL: 20 * time.Second, Snapshot: core.NewSnapshot([]core.Report{
		report("us", -60, pool("llama", 10, load)), report("eu", 0, pool("llama", 10, load), pool("mistral", 2, 15)), report("ap", 100, pool("llama", 10, load)),
	})}
	for _, r := range in.Snapshot.Regions() {
		in.Cells = append(in.Cells, core.Cell{ID: core.CellID(strings.ToUpper(string(r.ID))), Location: r.Location, Known: true, Weight: 1})
	}
	in.Cells = append(in.Cells, core.Cell{ID: core.UnknownCell})
	in.Latency = latency.Estimates(in.Cells, latency.Places(in.Snapshot), nil)
	return in
}

func plan(in *director.Inputs) *director.Table {
	in.Verdicts = director.Judge(*in, noon)
	t, _ := director.Plan(*in, noon)
	return t
}

func lose(in *director.Inputs, id core.RegionID) *director.Inputs {
	reports := slices.Clone(in.Snapshot.Reports)
	reports[slices.IndexFunc(reports, func(r core.Report) bool { return r.Status.Region == id })].Heard = noon.Add(-10 * time.Second)
	in.Snapshot, in.Probes = core.NewSnapshot(reports), append(in.Probes, director.Probe{Region: id, Failed: 9, Ever: true})
	return in
}

func drain(id core.RegionID) override.Override {
	return override.Override{Do: override.Drain, Region: id, Owner: "alice", Reason: "upgrade", At: override.Next(noon.Add(-time.Minute), 0), Expires: noon.Add(time.Hour)}
}

// Clients on a private network have no location. Their requests must not hide where the plan sends the others.
func TestFlowsWithoutLocatedClients(t *testing.T) {
	in := fleet(50)
	in.Demand.Cells = map[core.ModelName]map[core.CellID]int64{"llama": {core.UnknownCell: 5}}
	if got := Traffic(plan(in), in, nil)[0]; !got.Estimated || len(got.Flows) != 3 {
		t.Errorf("estimated %t, flows %+v; want an estimated flow for each cell", got.Estimated, got.Flows)
	}
	if got := llamaIn(WhatIf(in, fastPods, noon, "eu")).Moves; len(got) == 0 || got[0].From != "eu" || got[0].To != "us" {
		t.Errorf("moves %+v, want eu to us first", got)
	}
	in.Demand.Cells["llama"]["EU"] = 5
	if got := Traffic(plan(in), in, nil)[0]; got.Estimated || len(got.Flows) != 1 || got.Flows[0].Share != 0.5 {
		t.Errorf("estimated %t, flows %+v; want one measured flow with half of the requests", got.Estimated, got.Flows)
	}
}

// The fleet has more regions than a failover order lists, and eu2 is in the same city as eu.
func TestMovesInALargeFleet(t *testing.T) {
	in := fleet(10)
	reports := append(slices.Clone(in.Snapshot.Reports), report("eu2", 0, pool("llama", 10, 10)))
	for i := range int32(30) {
		reports = append(reports, report(core.RegionID(fmt.Sprint("far", i)), 140+i, pool("llama", 10, 0)))
	}
	in.Snapshot = core.NewSnapshot(reports)
	in.Latency = latency.Estimates(in.Cells, latency.Places(in.Snapshot), nil)
	if got := Traffic(plan(in), in, nil)[0].Moves; len(got) != 0 {
		t.Errorf("a healthy fleet has the moves %+v", got)
	}
	want := []adminapi.Move{{From: "eu", To: "eu2", Share: round(1.0 / 6)}}
	if got := Traffic(plan(lose(in, "eu")), in, nil)[0].Moves; !slices.Equal(got, want) {
		t.Errorf("moves %+v, want %+v", got, want)
	}
}

func TestWhatIfMatchesADrainAndALoss(t *testing.T) {
	predicted := llamaIn(WhatIf(fleet(50), fastPods, noon, "eu"))
	if !predicted.Loss.Survives || predicted.Moves[0].From != "eu" || predicted.Moves[0].To != "us" {
		t.Fatalf("predicted %+v", predicted)
	}
	drained := fleet(50)
	drained.Overrides = []override.Override{drain("eu")}
	for name, in := range map[string]*director.Inputs{"drain": drained, "loss": lose(fleet(50), "eu")} {
		actual := Traffic(plan(in), in, nil)[0]
		for i, shift := range predicted.Regions {
			if shift.After != actual.Regions[i].Planned {
				t.Errorf("%s: %s has %v, predicted %v", name, shift.Region, actual.Regions[i].Planned, shift.After)
			}
		}
		if !reflect.DeepEqual(actual.Moves, predicted.Moves) || actual.Capacity != 200 {
			t.Errorf("%s: capacity %v and moves %v, predicted %v", name, actual.Capacity, actual.Moves, predicted.Moves)
		}
	}
}

func TestResilience(t *testing.T) {
	restricted := fleet(9)
	restricted.Hosts = []director.Host{{Label: "private", Model: "llama", Only: []core.RegionID{"ap"}}}
	for name, test := range map[string]struct {
		in    *director.Inputs
		model string
		want  string
	}{
		"enough room":        {fleet(60), "llama", "survives true, needs [], add 0"},
		"37 slots short":     {fleet(79), "llama", "survives false, needs [ap eu us], add 4"},
		"a single region":    {fleet(0), "mistral", "survives false, needs [eu], add 2"},
		"one already lost":   {lose(fleet(45), "ap"), "llama", "survives false, needs [eu us], add 4"},
		"an idle last one":   {lose(lose(fleet(0), "ap"), "us"), "llama", "survives false, needs [eu], add 1"},
		"a restricted host":  {restricted, "llama", "survives false, needs [ap], add 1"},
		"already out of all": {lose(fleet(0), "eu"), "mistral", "survives false, needs [], add 0"},
	} {
		m, add := resilienceOf(t, test.in, fastPods, test.model), 0
		if m.Worst != nil {
			add = m.Worst.AddPods
		}
		if got := fmt.Sprintf("survives %v, needs %v, add %d", m.Survives, m.Needs, add); got != test.want {
			t.Errorf("%s: %s; want %s", name, got, test.want)
		}
	}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if got := Resilience(canceled, fleet(0), fastPods, noon); got != nil {
		t.Errorf("after cancellation: %+v", got)
	}
}

// TestAddedPodsSuffice follows the advice of a what-if, and checks that one pod fewer would not do.
func TestAddedPodsSuffice(t *testing.T) {
	advice := llamaIn(WhatIf(fleet(79), fastPods, noon, "eu")).Loss
	for _, pods := range []int{advice.AddPods - 1, advice.AddPods} {
		in := fleet(79)
		for _, r := range in.Snapshot.Reports {
			if string(r.Status.Region) == advice.AddIn {
				r.Status.Models[0] = pool("llama", 10+pods, 79)
			}
		}
		in.Snapshot = core.NewSnapshot(in.Snapshot.Reports)
		if got := llamaIn(WhatIf(in, fastPods, noon, "eu")).Loss; got.Survives != (pods == advice.AddPods) {
			t.Errorf("with %d more pods in %q: %+v", pods, advice.AddIn, got)
		}
	}
}

func TestAttention(t *testing.T) {
	in := lose(fleet(10), "eu")
	table := plan(in)
	o := &adminapi.Overview{Time: noon, Planned: noon, Regions: []adminapi.Region{
		{ID: "ap", Models: []adminapi.Model{{Name: "llama", Pods: 1, Queued: 30, Wait: 2500}}},
		{ID: "eu", Reason: "no status", Heard: "not", Models: []adminapi.Model{{Name: "llama", InFlight: 70}}},
		{ID: "us", Models: []adminapi.Model{{Name: "llama", Pods: 1, Rate: 10, Errors: 2}, {Name: "rare", Pods: 1, Rate: 0.2, Errors: 0.2}}},
	}}
	o.Models = Traffic(table, in, o.Regions)
	var got []string
	for _, f := range Attention(o, table, in.Cells, ZoneMistake.Warnings([]string{"other"})) {
		got = append(got, strings.TrimSpace(fmt.Sprintf("%s: %s. %s", f.Severity, f.Title, f.Detail)))
	}
	want := []string{
		"critical: No region can serve `mistral`. Every region that has the model is lost, drained or without pods.",
		"critical: 20% of requests for `llama` fail in `us`.",
		"critical: `eu` is lost. No status.\nIts clients are sent to `us`.\nThe fleet can carry the load: the busiest model, `llama`, uses 15% of the capacity in service.",
		"warning: `ap` is overloaded for `llama`. Its queue holds 30 requests, and a new one waits about 2.5 s.",
		"warning: other.",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestGuessedCapacityPromisesNothing(t *testing.T) {
	in := lose(fleet(10), "eu")
	table := plan(in)
	o := &adminapi.Overview{Time: noon, Planned: noon, Regions: []adminapi.Region{
		{ID: "eu", Reason: "no status", Heard: "not", Models: []adminapi.Model{{Name: "llama"}}},
		{ID: "us", Models: []adminapi.Model{{Name: "llama", Pods: 1, Proven: new(2.0)}}},
	}}
	o.Models = Traffic(table, in, o.Regions)
	if got := fmt.Sprint(Attention(o, table, in.Cells, nil)); !strings.Contains(got, "It is unproven") || strings.Contains(got, "%") {
		t.Errorf("got %s", got)
	}
}

// TestLostRegionWithoutItsOwnCell checks that a finding names a destination even if no cell is nearest to the region.
func TestLostRegionWithoutItsOwnCell(t *testing.T) {
	in := lose(fleet(10), "eu")
	in.Cells = slices.DeleteFunc(in.Cells, func(c core.Cell) bool { return c.ID == "EU" })
	in.Latency = latency.Estimates(in.Cells, latency.Places(in.Snapshot), nil)
	table := plan(in)
	o := &adminapi.Overview{Regions: []adminapi.Region{{ID: "eu", Models: []adminapi.Model{{Name: "llama"}}}}}
	o.Models = Traffic(table, in, o.Regions)
	if got := Attention(o, table, in.Cells, nil)[1]; !strings.HasPrefix(got.Detail, "Clients near it are sent to `us`.") {
		t.Errorf("got %+v", got)
	}
}

// sample records one second in which each agent reports the given request counter.
func sample(r *Recorder, second int, epoch uint64, arrivals map[core.RegionID]int) core.Snapshot {
	var reports []core.Report
	for id, n := range arrivals {
		x := report(id, 0, pool("llama", 1, 4))
		x.Heard, x.Status.Epoch = noon.Add(time.Duration(second)*time.Second), epoch
		x.Status.Models[0].Arrivals, x.Status.Models[0].Failures = uint64(n), uint64(n/10)
		x.Status.Spills = []core.Spill{{Model: "llama", To: "ap", InFlight: 2}}
		reports = append(reports, x)
	}
	s := core.NewSnapshot(reports)
	r.Sample(s, noon.Add(time.Duration(second)*time.Second))
	return s
}

func TestRatesSurviveRestartsAndSilence(t *testing.T) {
	var r Recorder
	check := func(when string, s core.Snapshot, second int, rate, share float64, spills int) {
		t.Helper()
		all := []adminapi.Region{{ID: "eu", Models: []adminapi.Model{{Name: "llama"}}}}
		r.Annotate(all, s, noon.Add(time.Duration(second)*time.Second))
		if m := all[0].Models[0]; m.Rate != rate || m.Errors != rate/10 || m.Share != share || all[0].Share != share || len(m.Spills) != spills {
			t.Errorf("%s: %+v; want rate %v and share %v", when, all[0], rate, share)
		}
	}
	var s core.Snapshot
	for i := range 4 {
		s = sample(&r, i, 1, map[core.RegionID]int{"eu": 5000 + 30*i, "us": 10 * i})
	}
	check("steady", s, 3, 30, 0.75, 1)
	for i := range 2 {
		s = sample(&r, 4+i, 2, map[core.RegionID]int{"eu": 30 * i, "us": 10 * i})
	}
	check("after a restart", s, 5, 30, 0.75, 1)
	r.Sample(s, noon.Add(time.Minute))
	check("stale", s, 60, 0, 0, 0)
	for i := range 2 {
		s = sample(&r, 61+i, 2, map[core.RegionID]int{"eu": 90_000 + 30*i})
	}
	check("after a partition", s, 62, 30, 1, 1)
}

// A region with many models lists one only while it has requests, so its first count already shows a request.
func TestModelThatAppearsWithRequestsIsInUse(t *testing.T) {
	for name, c := range map[string]struct {
		before map[core.RegionID]int
		now    int
		inUse  bool
	}{
		"appears with a request": {nil, 1, true},
		"appears idle":           {nil, 0, false},
		"listed, and idle":       {map[core.RegionID]int{"eu": 0}, 0, false},
	} {
		var r Recorder
		sample(&r, 0, 1, c.before)
		sample(&r, 1, 1, map[core.RegionID]int{"eu": c.now})
		sample(&r, 2, 1, map[core.RegionID]int{"eu": c.now})
		var want time.Time
		if c.inUse {
			want = noon.Add(time.Second)
		}
		if got := r.LastRequest("llama"); !got.Equal(want) {
			t.Errorf("%s: the last request was at %v, want %v", name, got, want)
		}
	}
}

func TestHistoryIsBounded(t *testing.T) {
	var r Recorder
	const end = 2 * 3600
	for i := 0; i <= end; i += 5 {
		sample(&r, i, 1, map[core.RegionID]int{"eu": 20 * i})
	}
	points := r.History("eu", "llama", noon.Add(end*time.Second)).Points
	if last := points[len(points)-1]; len(points) != historyPoints || len(r.series[seriesKey{"eu", "llama"}]) != historyPoints ||
		!last.Time.Equal(noon.Add(end*time.Second)) || last.InFlight != 4 || last.KV != nil || math.Abs(float64(last.Rate)-20) > 0.01 {
		t.Errorf("%d points, ending with %+v", len(points), last)
	}
	many := map[core.RegionID]int{}
	for i := range maxSeries + 10 {
		many[core.RegionID(fmt.Sprint("r", i))] = 0
	}
	if sample(&r, end+1, 1, many); len(r.series) != maxSeries {
		t.Errorf("%d series", len(r.series))
	}
	if sample(&r, 2*end, 1, nil); len(r.series) != 0 {
		t.Errorf("%d series are left two hours after their last sample", len(r.series))
	}
}

func TestHistoryOfAllRegions(t *testing.T) {
	var r Recorder
	for i := range 20 {
		sample(&r, i, 1, map[core.RegionID]int{"eu": 20 * i, "us": 10 * i})
	}
	want := adminapi.Point{Time: noon.Add(historyStep), InFlight: 8, Rate: 30, Errors: 3}
	for _, model := range []core.ModelName{All, "llama"} {
		if got := r.History(All, model, noon.Add(time.Minute)).Points; len(got) != 2 || got[1] != want {
			t.Errorf("%s: got %+v, want two points that end with %+v", model, got, want)
		}
	}
	if got := r.History(All, "mistral", noon).Points; len(got) != 0 {
		t.Errorf("another model has the points %+v", got)
	}
}

func TestMembersProblemsAreFindings(t *testing.T) {
	for kind, want := range map[string]string{
		diagnostics.Config: "config", diagnostics.Output: "output", diagnostics.Discovery: "discovery", "of-a-later-release": "member", "region-lost": "member",
	} {
		report := diagnostics.Report{Problems: []diagnostics.Problem{{Kind: kind, Title: "Broken", Cause: "a.yaml:3", Remedy: "Mend it."}}}
		got := Members([]diagnostics.Member{{Name: "ns1"}, {Name: "eu/a", Role: "agent", Region: "eu", Report: report}})
		if len(got) != 1 || got[0].Kind != want || got[0].Title != "Broken on agent `eu/a`" || got[0].Detail != "a.yaml:3\nMend it." {
			t.Errorf("%s: got %+v", kind, got)
		}
	}
}

func TestOnlyARunningOlderMemberIsAFinding(t *testing.T) {
	older := diagnostics.Report{Version: "v0.7.0"}
	got := Members([]diagnostics.Member{
		{Name: "eu/a", Role: "agent", Report: older}, {Name: "eu/down", Down: true, Report: older}, {Name: "eu/silent"},
		{Name: "ns1", Report: diagnostics.Report{Version: "v0.9.0", Generation: 9}},
	})
	if len(got) != 1 || got[0].Title != "A release before 0.9.0 runs on agent `eu/a`" {
		t.Errorf("got %+v", got)
	}
}

func TestEvents(t *testing.T) {
	var l Log
	step := func(in *director.Inputs, verdicts ...controller.VerdictChange) {
		l.Planned(&controller.Change{Table: plan(in), Inputs: *in, Verdicts: verdicts})
	}
	in := fleet(0)
	in.Overrides = []override.Override{drain("eu")}
	step(in, controller.VerdictChange{Verdict: director.Verdict{Region: "eu", State: director.Draining}, Before: director.Ready})
	step(in)
	in = fleet(0)
	for i := range 2 * maxEvents { // pod events must not push out the others
		in.Snapshot.Regions()[0].Models[0].Pods.Ready = uint16(i + 1)
		step(in)
	}
	var got []string
	for _, e := range l.Events("eu") {
		got = append(got, e.Title)
	}
	if want := []string{"Override ended: drain eu", "`eu` changed from ready to draining", "Override applied: drain eu"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if all := l.Events(""); len(all) != maxEvents+3 || all[0].ID != l.Last() || all[0].Title != "`ap` has 500 pods for `llama` (was 499)" {
		t.Errorf("%d events, the newest %+v", len(all), all[0])
	}
}

// BenchmarkLargeFleet measures the planning behind the dashboard for 100 regions with 5 models each.
func BenchmarkLargeFleet(b *testing.B) {
	cells, err := geo.Countries()
	if err != nil {
		b.Fatal(err)
	}
	var reports []core.Report
	for i := range 100 {
		r := report(core.RegionID(fmt.Sprint("r", i)), 0, pool("a", 10, 50), pool("b", 10, 50), pool("c", 10, 50), pool("d", 10, 50), pool("e", 10, 50))
		r.Status.Location = cells[2*i].Location
		reports = append(reports, r)
	}
	in := &director.Inputs{TTL: 20 * time.Second, Snapshot: core.NewSnapshot(reports), Cells: cells}
	in.Latency = latency.Estimates(in.Cells, latency.Places(in.Snapshot), nil)
	table := plan(in)
	run := func(name string, f func()) {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				f()
			}
		})
	}
	run("Traffic", func() { Traffic(table, in, nil) })
	run("WhatIf", func() { WhatIf(in, fastPods, noon, "r7") })
	run("Resilience", func() { Resilience(b.Context(), in, fastPods, noon) })
}
