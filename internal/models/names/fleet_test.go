package names

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/models/roster"
	"github.com/rhumb-lb/rhumb/regions"
)

var epoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// Requests wait for a name that the spiller knows, and get 404 for any other.
func TestUnloadedAdapterOfEarlierReleaseIsUnknown(t *testing.T) {
	serving := regions.ModelStatus{Name: "llama", Pods: regions.PodCounts{Ready: 1}}
	for name, c := range map[string]struct {
		adapter   bool
		remaining []regions.ModelStatus // nil if the region has gone
		wantKnown bool
	}{
		"unloaded":             {true, []regions.ModelStatus{serving}, false},
		"gone with its pods":   {true, []regions.ModelStatus{{Name: "llama"}}, true},
		"gone with its base":   {true, []regions.ModelStatus{}, true},
		"gone with its region": {true, nil, true},
		"now has an entry":     {true, []regions.ModelStatus{serving, {Name: "sql"}}, true},
		"a model":              {false, []regions.ModelStatus{serving}, true},
	} {
		list, err := roster.New([]roster.Group{{Leader: "llama", Adapters: c.adapter, Followers: []roster.Follower{{Name: "sql"}}}})
		if err != nil {
			t.Fatal(err)
		}
		var library roster.Library
		var tracker Tracker
		var table *Table
		report := func(models []regions.ModelStatus, id regions.RosterID) {
			var reports []regions.Report
			if models != nil {
				reports = []regions.Report{{Heard: epoch, Status: &regions.Status{Agent: "eu/a", Region: "eu", Models: models, Roster: id}}}
			}
			library.Add(list)
			fleet := regions.NewSnapshot(reports)
			library.Sync(fleet, epoch)
			table = tracker.Update(View{Snapshot: fleet, Rosters: library.Index()}, epoch)
		}
		report([]regions.ModelStatus{serving}, list.ID)
		report(c.remaining, regions.RosterID{})
		if got := table.Has("sql"); got != c.wantKnown {
			t.Errorf("%s: known is %t", name, got)
		}
		if report([]regions.ModelStatus{serving}, list.ID); !table.Has("sql") {
			t.Errorf("%s: unknown after its return", name)
		}
	}
}
