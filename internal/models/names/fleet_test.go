package names

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
)

var epoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// Requests wait for a name that the spiller knows, and get 404 for any other.
func TestUnloadedAdapterOfEarlierReleaseIsUnknown(t *testing.T) {
	serving := core.ModelStatus{Name: "llama", Pods: core.PodCounts{Ready: 1}}
	for name, c := range map[string]struct {
		adapter   bool
		remaining []core.ModelStatus // nil if the region has gone
		wantKnown bool
	}{
		"unloaded":             {true, []core.ModelStatus{serving}, false},
		"gone with its pods":   {true, []core.ModelStatus{{Name: "llama"}}, true},
		"gone with its base":   {true, []core.ModelStatus{}, true},
		"gone with its region": {true, nil, true},
		"now has an entry":     {true, []core.ModelStatus{serving, {Name: "sql"}}, true},
		"a model":              {false, []core.ModelStatus{serving}, true},
	} {
		list, err := roster.New([]roster.Group{{Leader: "llama", Adapters: c.adapter, Followers: []roster.Follower{{Name: "sql"}}}})
		if err != nil {
			t.Fatal(err)
		}
		var library roster.Library
		var tracker Tracker
		var table *Table
		report := func(models []core.ModelStatus, id core.RosterID) {
			var reports []core.Report
			if models != nil {
				reports = []core.Report{{Heard: epoch, Status: &core.Status{Agent: "eu/a", Region: "eu", Models: models, Roster: id}}}
			}
			library.Add(list)
			fleet := core.NewSnapshot(reports)
			library.Sync(fleet, epoch)
			table = tracker.Update(View{Snapshot: fleet, Rosters: library.Index()}, epoch)
		}
		report([]core.ModelStatus{serving}, list.ID)
		report(c.remaining, core.RosterID{})
		if got := table.Has("sql"); got != c.wantKnown {
			t.Errorf("%s: known is %t", name, got)
		}
		if report([]core.ModelStatus{serving}, list.ID); !table.Has("sql") {
			t.Errorf("%s: unknown after its return", name)
		}
	}
}
