package overview

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/backends"
	"github.com/rhumb-lb/rhumb/internal/status/overload"
)

func keyWith(id string, running, queued int) overload.Key {
	return overload.Key{ID: id, Requests: overload.Requests{Running: running, Queued: queued}}
}

func heldIn(region, model string, keys ...overload.Key) overload.Report {
	return overload.Report{
		Region: region, Models: []overload.Model{{Name: model, Holders: overload.Holders{Keys: keys}}}, SubjectClaims: map[string]string{"corp": "email"},
	}
}

func overloadedRegion() adminapi.Region {
	return adminapi.Region{ID: "eu", Models: []adminapi.Model{{Name: "llama", Pods: 1, Slots: 8, InFlight: 8, Queued: 900, Wait: 9000}}}
}

func TestOverloadNamesTheKeyThatCausesIt(t *testing.T) {
	for name, c := range map[string]struct {
		first, second overload.Key
		line          string
		isBlamed      bool
	}{
		"a flood":         {keyWith("job", 7, 90), keyWith("app", 1, 0), "rhumb keys limit job --concurrent-streams 5", true},
		"equal keys":      {keyWith("job", 4, 45), keyWith("app", 4, 45), "rhumb keys limit app --concurrent-streams 3", false},
		"a waiting batch": {keyWith("job", 0, 90), keyWith("app", 8, 9), "rhumb keys limit job --concurrent-streams 1", false},
		"a subject":       {keyWith(`corp:a"b`, 8, 90), keyWith("app", 0, 1), `{claim: "email", value: "a\"b", limits: {concurrent_streams: 6}}`, true},
		"no keys":         {keyWith("", 8, 90), overload.Key{}, "rhumb keys create NAME --concurrent-streams 6", false},
		"an invalid ID":   {keyWith("a;b", 8, 90), overload.Key{}, "", false},
	} {
		o := Standalone(new(overloadedRegion()), nil, &backends.List{Pressure: []overload.Report{heldIn("eu", "llama", c.first, c.second)}}, noon, nil)
		if len(o.Busy) != 1 || o.Busy[0].Cap != c.line || strings.Contains(o.Attention[0].Detail, "To cap") != c.isBlamed {
			t.Errorf("%s: got %+v and %+v", name, o.Busy, o.Attention)
		}
		if detail := o.Attention[0].Detail; strings.Contains(detail, "just capped") != c.isBlamed {
			t.Errorf("%s: want a note on earlier caps exactly if one is suggested: %s", name, detail)
		}
	}
}

func TestSuggestedCapFollowsTheKeysSettings(t *testing.T) {
	for own, want := range map[overload.Cap]string{
		{PerUser: true}: "--user-concurrent-streams 6",
		{Present: 4}:    "--concurrent-streams 4",
		{Present: 1000}: "--concurrent-streams 6",
	} {
		report := heldIn("eu", "llama", keyWith("job", 8, 90), keyWith("app", 0, 1))
		report.Caps = map[string]overload.Cap{"job": own}
		o := Standalone(new(overloadedRegion()), nil, &backends.List{Pressure: []overload.Report{report}}, noon, nil)
		if len(o.Busy) != 1 || o.Busy[0].Cap != "rhumb keys limit job "+want {
			t.Errorf("%+v: got %+v", own, o.Busy)
		}
	}
}

func TestACapIsAdvisedOnlyIfSomeoneElseWaits(t *testing.T) {
	ana := []overload.User{{Key: "job", Name: "ana", Requests: overload.Requests{Running: 8, Queued: 80}}}
	for name, c := range map[string]struct {
		queued  uint32
		holders overload.Holders
		want    string
	}{
		"nothing waits":      {0, overload.Holders{Keys: []overload.Key{keyWith("job", 7, 0), keyWith("app", 1, 0)}}, ""},
		"the only key waits": {90, overload.Holders{Keys: []overload.Key{keyWith("job", 8, 90)}}, ""},
		"its only user":      {80, overload.Holders{Keys: []overload.Key{keyWith("job", 8, 80)}, Users: ana}, ""},
		"other users wait":   {90, overload.Holders{Keys: []overload.Key{keyWith("job", 8, 90)}, Users: ana}, "rhumb keys limit job --user-concurrent-streams 6"},
	} {
		region := overloadedRegion()
		region.Models[0].Queued = c.queued
		report := overload.Report{Region: "eu", Models: []overload.Model{{Name: "llama", Holders: c.holders}}, Caps: map[string]overload.Cap{"job": {PerUser: true}}}
		o := Standalone(&region, nil, &backends.List{Pressure: []overload.Report{report}}, noon, nil)
		if len(o.Busy) != 1 || o.Busy[0].Cap != c.want || len(o.Busy[0].Users) != len(c.holders.Users) {
			t.Errorf("%s: got %+v", name, o.Busy)
		}
	}
}

func TestFleetSumsKeys(t *testing.T) {
	in := fleet(0)
	table := plan(in)
	all := []adminapi.Region{overloadedRegion(), {ID: "us", Models: []adminapi.Model{{Name: "embed", Pods: 1, Slots: 8, InFlight: 4}}}}
	o := &adminapi.Overview{Time: noon, Planned: noon, Regions: all, Models: Loads(table, in, all)}
	o.Busy = Busy(o, &backends.List{Pressure: []overload.Report{
		heldIn("eu", "llama", keyWith("job", 4, 400)), heldIn("eu", "llama", keyWith("job", 4, 500), keyWith("app", 0, 1)),
		heldIn("us", "llama", keyWith("job", 8, 0)), heldIn("us", "embed", keyWith("job", 4, 0)),
	}})
	if len(o.Busy) != 2 || o.Busy[0].Keys[0] != keyWith("job", 16, 900) || o.Busy[1].Keys[0] != keyWith("job", 8, 900) {
		t.Errorf("got %+v, want llama in the fleet and in eu", o.Busy)
	}
	if got := fmt.Sprint(Attention(o, table, in.Cells, nil)); strings.Count(got, "rhumb keys limit job --concurrent-streams 15") != 2 {
		t.Errorf("want the command for the fleet and for the region: %s", got)
	}
	if got := Busy(o, &backends.List{Unreported: []string{"old"}}); len(got) == 0 || len(got[0].Warnings) != 1 {
		t.Errorf("missing agents are not named: %+v", got)
	}
}

func TestFailingPodIsOneFinding(t *testing.T) {
	r := overload.Report{Region: "eu", Pods: []overload.FailingPod{{Pod: "p", Model: "llama", Failed: 6, Requests: 20}}}
	got := FailingPods(&adminapi.Overview{}, []overload.Report{r, r})
	if len(got) != 1 || got[0].Region != "eu" || !strings.Contains(got[0].Detail, "12 of 40") {
		t.Errorf("got %+v", got)
	}
}

func TestClientTTFTIncludesTheQueue(t *testing.T) {
	measured := func(ms float64, samples int) overload.Report {
		return overload.Report{Region: "eu", Models: []overload.Model{{Name: "llama", TTFT: ms, Samples: samples}}}
	}
	for want, reports := range map[float64][]overload.Report{9300: nil, 4000: {measured(1000, 1), measured(5000, 3)}} {
		var r Recorder
		r.SetWaits(reports)
		s := core.NewSnapshot([]core.Report{report("eu", 0, core.ModelStatus{Name: "llama", TTFT: 300_000, Wait: 9_000_000})})
		r.Sample(s, noon)
		all := []adminapi.Region{{ID: "eu", Models: []adminapi.Model{{Name: "llama", TTFT: 300, Wait: 9000}}}}
		r.Annotate(all, s, noon)
		m, p := all[0].Models[0], r.History("eu", "llama", noon).Points[0]
		if m.ClientTTFT != want || float64(p.ClientTTFT) != want || m.TTFT != 300 || p.TTFT != 300 {
			t.Errorf("got %+v and %+v, want %v ms with the queue and 300 without", m, p, want)
		}
	}
}
