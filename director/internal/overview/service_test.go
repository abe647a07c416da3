package overview

import (
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/director/controller"
	"github.com/rhumb-lb/rhumb/internal/core"
)

func taking(took core.Micros) core.Speed {
	p := took.Duration()
	return core.Speed{Paces: [...]time.Duration{p, p, p, p}, Took: took}
}

func TestFailingAndSlowRegionsAreReported(t *testing.T) {
	in := fleet(10)
	for _, r := range in.Snapshot.Reports {
		llama := &r.Status.Models[0]
		llama.StartSpeed, llama.Speed = taking(100_000), taking(1_000_000)
		switch r.Status.Region {
		case "eu":
			llama.Failing, r.Status.Models[1].Failing = core.Whole, core.Whole
		case "ap":
			llama.StartSpeed, llama.Speed = taking(700_000), taking(7_000_000)
		}
	}
	in.Snapshot = core.NewSnapshot(in.Snapshot.Reports)
	table := plan(in)
	o := &adminapi.Overview{Regions: []adminapi.Region{
		{ID: "ap", Models: []adminapi.Model{{Name: "llama", Pods: 1, Slowdown: 600}}},
		{ID: "eu", Models: []adminapi.Model{{Name: "llama", Pods: 1, Failing: 1}}},
	}}
	o.Models = Traffic(table, in, o.Regions)
	var got []string
	for _, f := range Attention(o, table, in.Cells, nil) {
		got = append(got, string(f.Severity)+": "+f.Title)
	}
	want := []string{"critical: `mistral` is failing in every region", "warning: `eu` is failing for `llama`", "info: `ap` is slow for `llama`"}
	if !slices.Equal(got, want) {
		t.Errorf("findings: %q, want %q", got, want)
	}

	var log Log
	log.Planned(&controller.Change{Table: table})
	log.Planned(&controller.Change{Table: table})
	log.Planned(&controller.Change{Table: plan(fleet(10))})
	got = nil
	for _, e := range log.Events("ap") {
		got = append(got, e.Title)
	}
	if want := []string{"`ap` is no longer slow for `llama`", "`ap` is slow for `llama`"}; !slices.Equal(got, want) || len(log.Events("eu")) != 4 {
		t.Errorf("events: %q, want %q; and %d for eu, want 4", got, want, len(log.Events("eu")))
	}
}
