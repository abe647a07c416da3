package overview

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// titles returns the findings of a plan whose regions are described by all.
func titles(in *director.Inputs, r *Recorder, all ...adminapi.Region) (out []string) {
	table := plan(in)
	o := &adminapi.Overview{Time: noon, Planned: noon, Regions: all, Models: Loads(table, in, all)}
	r.MarkMissed(o.Models)
	for _, f := range Attention(o, table, in.Cells, Hosts(table, nil, in.Hosts)) {
		out = append(out, fmt.Sprintf("%s: %s", f.Severity, f.Title))
	}
	return out
}

func withLlama(id string, m adminapi.Model) adminapi.Region {
	m.Name = "llama"
	return adminapi.Region{ID: id, Models: []adminapi.Model{m}}
}

func TestProblemsBelowALostRegion(t *testing.T) {
	healthy := withLlama("us", adminapi.Model{Pods: 1})
	stale := withLlama("eu", adminapi.Model{Pods: 1, Wait: 5000})
	stale.Stale = true
	for name, c := range map[string]struct {
		change  func(*director.Inputs)
		regions []adminapi.Region
		want    []string
	}{
		"dead pods, the busier region first": {
			regions: []adminapi.Region{
				withLlama("ap", adminapi.Model{Pods: 9, States: adminapi.PodCounts{Gone: 1}}),
				withLlama("eu", adminapi.Model{Pods: 1, Rate: 2, States: adminapi.PodCounts{Gone: 1}}),
				withLlama("us", adminapi.Model{Pods: 9, Rate: 50, States: adminapi.PodCounts{Ejected: 1}}),
			},
			want: []string{"warning: `us` has 1 of 10 pods down for `llama`", "warning: `eu` has 1 of 2 pods down for `llama`", "info: `ap` has 1 of 10 pods down for `llama`"},
		},
		"no model":      {regions: []adminapi.Region{{ID: "eu"}}, want: []string{"warning: `eu` has no model"}},
		"stale figures": {regions: []adminapi.Region{stale}},
		"errors in a drained region": {
			change:  func(in *director.Inputs) { in.Overrides = append(in.Overrides, drain("us")) },
			regions: []adminapi.Region{withLlama("us", adminapi.Model{Pods: 1, Rate: 4, Errors: 2})},
			want:    []string{"critical: 50% of requests for `llama` fail in `us`", "info: `us` is draining"},
		},
		"the only region of a model is unreachable": {
			change:  func(in *director.Inputs) { in.Probes = []director.Probe{{Region: "eu", Failed: 9}} },
			regions: []adminapi.Region{healthy},
			want:    []string{"critical: No region with `mistral` answers this director"},
		},
		"hosts": {
			change: func(in *director.Inputs) {
				in.Overrides = append(in.Overrides, drain("ap"))
				in.Hosts = []director.Host{{Label: "asia", Model: "llama", Only: []core.RegionID{"ap"}}, {Label: "typo", Model: "lama"}, {Label: "eu", Only: []core.RegionID{"eu"}}}
			},
			regions: []adminapi.Region{healthy},
			want:    []string{"critical: No allowed region can serve the host `asia`", "warning: Host `typo` names the model `lama`, which no region has"},
		},
	} {
		in := fleet(10)
		if c.change != nil {
			c.change(in)
		}
		if got := titles(in, &Recorder{}, c.regions...); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// A model that is removed from every region is an outage only if clients were using it.
func TestRemovedModel(t *testing.T) {
	for perSecond, want := range map[int]string{0: "info: No region lists `llama`", 5: "critical: No region lists `llama`, which clients were using"} {
		var r Recorder
		for second := range 10 {
			sample(&r, second, 1, map[core.RegionID]int{"eu": perSecond * second})
		}
		in := fleet(10)
		_, in.Control = director.Plan(*in, noon)
		in.Snapshot = core.NewSnapshot([]core.Report{report("us", -60), report("eu", 0, pool("mistral", 2, 1)), report("ap", 100)})
		r.Sample(in.Snapshot, noon.Add(24*time.Hour))
		if got := titles(in, &r, adminapi.Region{ID: "elsewhere"}); !slices.Equal(got, []string{want}) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestOnsets(t *testing.T) {
	var o Onsets
	since := func(second int, k Kind, title string) int {
		all := []adminapi.Finding{k.Finding(adminapi.Warning, title, "")}
		o.Stamp(all, noon.Add(time.Duration(second)*time.Second))
		return int(all[0].Since.Sub(noon).Seconds())
	}
	got := []int{
		since(1, podsDown, "1 of 3"), since(2, podsDown, "2 of 3"), since(9, podsDown, "after a short gap"), since(30, podsDown, "after a long gap"),
		since(31, DirectorDown, "ns2"), since(32, DirectorDown, "ns3"), since(33, DirectorDown, "ns2"),
	}
	if want := []int{1, 1, 1, 30, 31, 32, 31}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestEveryKindHasARunbookEntry(t *testing.T) {
	text, err := os.ReadFile("../../../docs/runbook.md")
	if err != nil {
		t.Fatal(err)
	}
	anchors := map[string]bool{}
	for _, heading := range regexp.MustCompile(`(?m)^#+ (.+)$`).FindAllStringSubmatch(string(text), -1) {
		anchors[strings.ReplaceAll(strings.ToLower(heading[1]), " ", "-")] = true
	}
	for _, k := range kinds {
		if !anchors[k.anchor] || k.anchor == otherFindings && !strings.Contains(string(text), "`"+k.name+"`") {
			t.Errorf("the runbook has no entry for the kind %q at #%s", k.name, k.anchor)
		}
	}
}

func TestOldFiguresAreNotShownAsCurrent(t *testing.T) {
	var r Recorder
	annotate := func(second int, s core.Snapshot) []adminapi.Region {
		all := []adminapi.Region{withLlama("eu", adminapi.Model{TTFT: 3000}), withLlama("us", adminapi.Model{TTFT: 100})}
		r.Annotate(all, s, noon.Add(time.Duration(second)*time.Second))
		return all
	}
	var s core.Snapshot
	for second := range 40 {
		eu, us := report("eu", 0, pool("llama", 1, 0)), report("us", 0, pool("llama", 1, 0))
		eu.Heard = noon.Add(time.Duration(second) * time.Second)
		us.Heard = eu.Heard
		eu.Status.Models[0].TTFT, eu.Status.Models[0].Arrivals = 3e6, uint64(second)
		us.Status.Models[0].TTFT, us.Status.Models[0].Arrivals = core.Micros(1e5+second), uint64(second)
		s = core.NewSnapshot([]core.Report{eu, us})
		r.Sample(s, eu.Heard)
	}
	if all := annotate(39, s); all[0].Models[0].TTFT != 0 || all[1].Models[0].TTFT != 100 || all[0].Share != 0.5 {
		t.Errorf("with a time to first token that has not changed: %+v", all)
	}
	s.Reports[1].Heard = noon.Add(42 * time.Second)
	if all := annotate(42, core.NewSnapshot(s.Reports)); !all[0].Stale || all[0].Share != 0 || all[1].Stale || all[1].Share != 1 {
		t.Errorf("three seconds after the last status of eu: %+v", all)
	}
}
