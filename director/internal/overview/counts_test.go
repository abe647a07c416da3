package overview

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// Clients send 10 requests a second to eu, which passes 6 on to us. One of those fails in both regions' counts.
func TestASpilledRequestCountsOnce(t *testing.T) {
	var r Recorder
	var s core.Snapshot
	var now time.Time
	for second := range uint64(60) {
		now = noon.Add(time.Duration(second) * time.Second)
		eu := report("eu", 0, core.ModelStatus{Name: "llama", Arrivals: 10 * second, Failures: second})
		us := report("us", 0, core.ModelStatus{Name: "llama", Arrivals: 6 * second, SpilledIn: 6 * second, Failures: second, SpilledInFailures: second})
		eu.Heard, us.Heard = now, now
		s = core.NewSnapshot([]core.Report{eu, us})
		r.Sample(s, now)
	}
	all := []adminapi.Region{{ID: "eu", Models: []adminapi.Model{{Name: "llama"}}}, {ID: "us", Models: []adminapi.Model{{Name: "llama"}}}}
	r.Annotate(all, s, now)
	if us := all[1].Models[0]; all[0].Share != 1 || us.Share != 0 || us.Rate != 6 {
		t.Errorf("got %+v", all)
	}
	in := fleet(0)
	if llama := Loads(plan(in), in, all)[0]; llama.Rate != 10 || llama.Errors != 1 {
		t.Errorf("got %+v", llama)
	}
	points := r.History(All, All, now).Points
	if last := points[len(points)-1]; round(float64(last.Rate)) != 10 || round(float64(last.Errors)) != 1 {
		t.Errorf("got %+v", last)
	}
}

// Two agents of ap, which lacks llama, each get 5 requests a second for it. All fail, and 3 wait at each.
func TestRequestsCountInARegionWithoutTheirModel(t *testing.T) {
	var r Recorder
	var s core.Snapshot
	var now time.Time
	for second := range uint64(60) {
		now = noon.Add(time.Duration(second) * time.Second)
		reports := []core.Report{report("eu", 0, core.ModelStatus{Name: "llama"})}
		reports[0].Heard = now
		for _, agent := range []core.AgentID{"ap/a", "ap/b"} {
			forwarded := []core.ModelStatus{{Name: "llama", Queued: 3, Arrivals: 5 * second, Failures: 5 * second}}
			reports = append(reports, core.Report{Heard: now, Status: &core.Status{Agent: agent, Region: "ap", Forwarded: forwarded}})
		}
		s = core.NewSnapshot(reports)
		r.Sample(s, now)
	}
	all := []adminapi.Region{{ID: "ap"}, {ID: "eu", Models: []adminapi.Model{{Name: "llama"}}}}
	r.Annotate(all, s, now)
	if ap := all[0]; ap.Share != 1 || len(ap.Models) > 0 || len(ap.Forwarded) != 1 || ap.Forwarded[0].Share != 1 {
		t.Errorf("got %+v", ap)
	}
	in := fleet(0)
	if llama := Loads(plan(in), in, all)[0]; llama.Rate != 10 || llama.Errors != 10 || llama.Load != 6 {
		t.Errorf("got %+v", llama)
	}
	points := r.History(All, "llama", now).Points
	if last := points[len(points)-1]; round(float64(last.Rate)) != 10 || round(float64(last.Errors)) != 10 || last.Queued != 6 {
		t.Errorf("got %+v", last)
	}
}
