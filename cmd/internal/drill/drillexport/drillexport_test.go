package drillexport

import (
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/sizing/peaks"
	"github.com/rhumb-lb/rhumb/internal/sizing/podspeed"
	"github.com/rhumb-lb/rhumb/internal/sizing/requirements"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine"
)

func write(t *testing.T, f *Fleet, warnings ...string) *simulations.Drill {
	t.Helper()
	text, got, err := Write(f)
	if err != nil {
		t.Fatal(err)
	}
	if !slices.EqualFunc(got, warnings, strings.Contains) {
		t.Errorf("got warnings %q, want %q", got, warnings)
	}
	d, err := simulations.Parse("any-name.yaml", text)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

const model = `org/llama: "70b" #1`

var (
	noon  = time.Date(2027, 1, 8, 12, 0, 0, 0, time.UTC)
	speed = &podspeed.Speed{First: 100 * time.Millisecond, Token: 100 * time.Millisecond}
)

// recordedFleet has a drained region, and two that each complete 4 requests a second.
func recordedFleet(rate float64) *Fleet {
	pool := func(region string) peaks.Pool { return peaks.Pool{Region: region, Pods: 2, Slots: 10, Speed: speed} }
	peak := peaks.Peak{
		At: noon.AddDate(0, 0, -3), Rate: rate, Regions: []peaks.Part{{Region: "eu", Pods: 3, Rate: rate}},
		Shape:  peaks.Shape{Sample: 100, Prompt: peaks.Lengths{Mean: 226.1, Sigma: 0.5}, Answer: peaks.Lengths{Mean: 50}, Streams: 1, Unqueued: usage.Duration(time.Second)},
		Places: []peaks.Place{{Cell: "NO", Share: 0.75}, {Cell: "office", Lat: 1, Lon: 2, Share: 0.25}},
	}
	return &Fleet{
		TTL: 10 * time.Second, Since: noon.AddDate(0, 0, -7),
		Members: []adminapi.Member{{Role: "agent", Region: "eu", State: "alive"}, {Role: "agent", Region: "eu", State: "alive"}, {Role: "agent", Region: "eu", State: "left"}},
		Overview: adminapi.Overview{Time: noon, Regions: []adminapi.Region{
			{ID: "ap", State: "draining", Share: 0.5},
			{ID: "eu", State: "ready", Lat: 53.35, Lon: -6.26, Share: 0.2, Models: []adminapi.Model{{Name: "other", Pods: 2, Slots: 20}}},
			{ID: "us", State: "ready", Share: 0.3},
		}},
		Peaks: peaks.Report{Since: noon.AddDate(0, -1, 0), Hours: 7 * 24, RecordsUses: true, Models: []peaks.Model{{Name: model, Peak: peak, Pools: []peaks.Pool{pool("ap"), pool("eu"), pool("us")}}}},
	}
}

func TestFleet(t *testing.T) {
	f := recordedFleet(1)
	f.Overview.Models = []adminapi.Traffic{{Model: "other"}}
	f.Overview.Regions = append(f.Overview.Regions, adminapi.Region{ID: "sa"})
	f.Unread, f.Peaks.Warnings = []string{"eu is unread", "eu is unread"}, []string{"eu is unread"}
	d := write(t, f, "eu is unread", "model other is left out", "region sa is left out")
	l := d.Load[0]
	for _, test := range [][2]any{
		{[]any{len(d.World.Regions), d.World.Regions[0].Drained, d.World.TTL}, []any{3, true, 10 * time.Second}},
		{d.World.Regions[1], simulations.Region{Name: "eu", At: "53.35,-6.26", Agents: 2, Models: []simulations.Model{{Name: model, Pods: 2, Slots: 10, GPU: simulations.GPUs[0], Speed: (*simulations.Speed)(speed)}}}},
		{d.Clients.Places, []simulations.Place{{At: "NO", Weight: 750}, {At: "1.00,2.00", Weight: 250}}},
		{[]any{len(d.Load), l.Rate, int(l.Fill), d.Want[0].TTFTp99.Value}, []any{1, 1.0, 0, 3.0}},
		{[]simulations.Lengths{l.Prompt, l.Answer}, []simulations.Lengths{{Median: 200, Sigma: 0.5}, {Median: 50}}},
		{string(d.Timeline[0].Do) + " " + string(d.Timeline[0].Region), "lose-region us"},
		{d.Recorded.Peaks[0].Date, "2027-01-05 12:00 UTC"},
	} {
		if !reflect.DeepEqual(test[0], test[1]) {
			t.Errorf("got  %+v\nwant %+v", test[0], test[1])
		}
	}
}

func TestExportedDrillFailsAnOverload(t *testing.T) {
	for share, holds := range map[float64]bool{0.7: true, 1.2: false} {
		result, err := engine.Run(t.Context(), write(t, recordedFleet(4*share)), &engine.Rhumb{}, nil)
		if err != nil {
			t.Fatal(err)
		}
		if result.Held() != holds {
			t.Errorf("at %g of the throughput: %+v", share, result.Checks)
		}
	}
}

func TestSaysWhatItLacks(t *testing.T) {
	for want, change := range map[string]func(*peaks.Report){
		"shorter than asked: it begins at 2027-01-07": func(r *peaks.Report) { r.Since = noon.AddDate(0, 0, -1) },
		"ran for 100 of 168 hours":                    func(r *peaks.Report) { r.Hours = 100 },
		"is unproven in eu":                           func(r *peaks.Report) { r.Models[0].Pools[1].Unproven = true },
		"in eu have served too few":                   func(r *peaks.Report) { r.Models[0].Pools[1].Speed = nil },
		"in eu also serve other models":               func(r *peaks.Report) { r.Models[0].Pools[1].Shared = true },
		"locations are unknown":                       func(r *peaks.Report) { r.Models[0].Peak.Places = nil },
	} {
		f := recordedFleet(1)
		change(&f.Peaks)
		write(t, f, want)
	}
}

func TestModelWithoutAPeakUsesTheLastHour(t *testing.T) {
	var h adminapi.History
	for i, rate := range []float32{0, 3, 3, 3, 3, 3, 3, 0, 5} {
		h.Points = append(h.Points, adminapi.Point{Time: time.Unix(int64(10*i), 0), Rate: rate})
	}
	f := recordedFleet(1)
	f.Overview.Models = []adminapi.Traffic{{Model: "other"}}
	f.Histories = map[string]adminapi.History{"other": h}
	d := write(t, f, "no daily peak of other", "unproven in eu", "served too few requests")
	if len(d.Want) != 2 || d.Load[1].Rate != 3 || len(d.Recorded.Peaks[1].Guesses) != 1 {
		t.Errorf("got %+v and %+v", d.Load, d.Recorded)
	}
}

func TestIdleMachine(t *testing.T) {
	f := &Fleet{Overview: adminapi.Overview{
		Standalone: true, Models: []adminapi.Traffic{{Model: "m"}},
		Regions: []adminapi.Region{{ID: "local", State: "ready", Models: []adminapi.Model{{Name: "m", Pods: 2, Slots: 8}}}},
	}}
	if d := write(t, f, "unproven in local", "fills half of its slots"); d.Load[0].Fill != 500 || d.Timeline[0].Do != "crash" {
		t.Errorf("got %+v and %+v", d.Load, d.Timeline)
	}
	f.Overview.Regions[0].Models[0].Pods = 0
	if _, _, err := Write(f); err == nil || !strings.Contains(err.Error(), "nothing to drill") {
		t.Errorf("without pods: got %v", err)
	}
}

func TestPodsOfOneInstanceTakeSpillover(t *testing.T) {
	f := recordedFleet(6)
	f.Overview.Regions[0].State = "ready"
	m := &f.Peaks.Models[0]
	m.Peak.Answer.Mean = 1
	for i, p := range m.Pools {
		m.Pools[i] = peaks.Pool{Region: p.Region, Pods: 1, Slots: 1, NextBatch: true, Speed: &podspeed.Speed{First: time.Second / 4}}
	}
	d := write(t, f)
	d.Timeline = nil
	result, err := engine.Run(t.Context(), d, &engine.Rhumb{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	if result.Totals.Forwarded == 0 || !result.Held() {
		t.Errorf("at half of the throughput: %+v", result.Totals)
	}
}

func TestClientsOfUnknownLocationAreSpread(t *testing.T) {
	f := recordedFleet(2)
	f.Peaks.Models[0].Peak.Places = nil
	d := write(t, f, "locations are unknown")
	d.Timeline = nil
	d.For = time.Minute
	d.Want = nil
	result, err := engine.Run(t.Context(), d, &engine.Rhumb{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	if total := result.Totals; total.Away < total.Requests/4 {
		t.Errorf("directors know which region is near: %+v", total)
	}
}

func TestShortAnswersKeepTheirThroughput(t *testing.T) {
	f := recordedFleet(1)
	f.Peaks.Models[0].Peak.Answer = peaks.Lengths{Mean: 2, Sigma: 0.4}
	d := write(t, f)
	if pace, err := engine.Pace(d.World.Regions[0].Models[0], &d.Load[0]); err != nil || math.Round(pace) != 50 {
		t.Errorf("got %g requests a second, error %v; want ten in 0.2 s", pace, err)
	}
}

func TestOverloadDoesNotLoosenTheObjective(t *testing.T) {
	f := recordedFleet(1)
	m := &f.Peaks.Models[0]
	m.UsualTail = usage.Duration(time.Second)
	m.Peak.Unqueued = usage.Duration(3350 * time.Millisecond)
	if got := write(t, f, "much slower than usual").Want[0].TTFTp99.Value; got != 3 {
		t.Errorf("after a flood: %g s", got)
	}
	m.Peak.Unqueued = usage.Duration(1500 * time.Millisecond)
	if got := write(t, f).Want[0].TTFTp99.Value; got != 4 {
		t.Errorf("after a busy hour: %g s", got)
	}
}

func TestAdapterInOneRegion(t *testing.T) {
	f := recordedFleet(1)
	f.Overview.Models = []adminapi.Traffic{{Model: "other"}}
	f.Peaks.RecordsUses = false
	if d := write(t, f, "model other is left out", "only one region has other"); len(d.Recorded.LeftOut) != 1 {
		t.Errorf("from release 0.6.0: %+v", d.Recorded)
	}
	f.Peaks.RecordsUses = true
	f.Peaks.Uses = []requirements.Use{{Name: "other", What: "the adapter other", Model: model, Regions: []string{"eu"}, Share: 0.333}}
	if got := write(t, f).Recorded.Uses; len(got) != 1 || !reflect.DeepEqual(requirements.Use(got[0]), f.Peaks.Uses[0]) {
		t.Errorf("got %+v", got)
	}
}

func TestConversationsNeedCaches(t *testing.T) {
	f := recordedFleet(1)
	m := &f.Peaks.Models[0]
	m.Peak.Prompt.Mean = 80_000
	write(t, f, "size of its caches in ap, eu, us is unknown")
	m.ContextTokens = 3e6
	for i := range m.Pools {
		m.Pools[i].CacheTokens = 1e6
	}
	if got := write(t, f, "read again once").Recorded.Peaks[0]; got.ContextTokens != 3e6 || got.Caches[1].Tokens != 1e6 {
		t.Errorf("got %+v", got)
	}
}
