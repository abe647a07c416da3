package overview

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// snapshotOfAgents returns a region with one agent for each status.
func snapshotOfAgents(now time.Time, agents ...core.ModelStatus) core.Snapshot {
	var reports []core.Report
	for i := range agents {
		reports = append(reports, core.Report{Status: &core.Status{Region: "eu", Models: agents[i : i+1]}, Heard: now})
	}
	return core.NewSnapshot(reports)
}

func TestCachesOfARegion(t *testing.T) {
	full := core.ModelStatus{CacheTokens: 100, ContextTokens: 130, HeldBack: 2, HoldsBack: true}
	for name, c := range map[string]struct {
		agents []core.ModelStatus
		want   *adminapi.Caches
	}{
		"two agents": {
			[]core.ModelStatus{full, full},
			&adminapi.Caches{SizeKnown: true, CacheTokens: 100, ContextTokens: 130, Fill: new(1.3), HeldBack: 4, HoldsBack: true},
		},
		"an agent without figures": {
			[]core.ModelStatus{{Slots: 1}, full},
			&adminapi.Caches{SizeKnown: true, CacheTokens: 100, ContextTokens: 130, Fill: new(1.3), HeldBack: 2},
		},
		"idle":       {[]core.ModelStatus{{CacheTokens: 100}}, &adminapi.Caches{SizeKnown: true, CacheTokens: 100, Fill: new(0.0)}},
		"no size":    {[]core.ModelStatus{{CacheQueries: 9}}, &adminapi.Caches{}},
		"embeddings": {[]core.ModelStatus{{InFlight: 3, HasKV: true}}, nil},
		"an adapter": {[]core.ModelStatus{{CacheTokens: 100, Follows: "base"}}, nil},
	} {
		if got := Caches(&snapshotOfAgents(noon, c.agents...).Region("eu").Models[0]); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestOverflowFinding(t *testing.T) {
	var r Recorder
	now := noon
	for _, step := range []struct {
		name      string
		seconds   int
		percent   uint64
		holdsBack bool
		want      string // in the finding of every second; empty for none
	}{
		{"exactly full", 30, 100, false, ""},
		{"a burst", 9, 150, false, ""},
		{"its end", 1, 95, false, ""},
		{"the onset", 10, 130, false, ""},
		{"overflow", 5, 130, false, "130% of the caches of 4 pods; 6 pods would hold them.\nIf you cannot add pods, pass `--cache-overflow wait`"},
		{"a dip", 20, 95, false, "5 pods"},
		{"with the setting", 1, 130, true, "hold them.\nSome long conversations wait for room"},
		{"a close fit", 59, 95, false, "5 pods"},
		{"a lasting fit", 5, 95, false, ""},
		{"another onset", 10, 200, false, ""},
		{"another overflow", 1, 200, false, "9 pods"},
		{"added pods", 1, 70, false, ""},
	} {
		for second := range step.seconds {
			now = now.Add(time.Second)
			m := core.ModelStatus{Name: "llama", CacheTokens: 100, ContextTokens: step.percent, HoldsBack: step.holdsBack}
			s := snapshotOfAgents(now, m)
			all := []adminapi.Region{withLlama("eu", adminapi.Model{Pods: 4, Caches: Caches(&m)})}
			r.Sample(s, now)
			r.Annotate(all, s, now)
			var f findings
			f.addPool(new(adminapi.Overview), "eu", &all[0].Models[0])
			got := ""
			for _, x := range f {
				got += x.Detail
			}
			if (got == "") != (step.want == "") || !strings.Contains(got, step.want) {
				t.Fatalf("%s, second %d: got %q, want %q", step.name, second, got, step.want)
			}
		}
	}
}
