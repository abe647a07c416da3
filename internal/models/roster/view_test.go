package roster

import (
	"fmt"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// report returns the report of a region with the model llama, and its roster.
func report(t *testing.T, region core.RegionID, groups ...Group) (core.Report, *Roster) {
	t.Helper()
	r, err := New(groups)
	if err != nil {
		t.Fatal(err)
	}
	status := &core.Status{Agent: core.AgentID(region + "/a"), Region: region, Models: []core.ModelStatus{model("llama")}, Roster: r.ID}
	return core.Report{Status: status, Heard: start}, r
}

func snapshotOf(reports ...core.Report) core.Snapshot { return core.NewSnapshot(reports) }

func indexOf(s core.Snapshot, rosters ...*Roster) *Index {
	var l Library
	for _, r := range rosters {
		l.Add(r)
	}
	l.Sync(s, start)
	return l.Index()
}

func TestProject(t *testing.T) {
	eu, euRoster := report(t, "eu", adapters("llama", "all", 1000), adapters("llama", "eu", 1000))
	us, usRoster := report(t, "us", adapters("llama", "all", 1000))
	s := snapshotOf(eu, us)
	x := indexOf(s, euRoster, usRoster)
	for _, c := range []struct {
		what         string
		apart, known []core.ModelName
		eu, us       string
		plans        map[core.ModelName]core.ModelName
	}{
		{
			what: "adapters share plans",
			eu:   "eu00000 llama", us: "llama",
			plans: map[core.ModelName]core.ModelName{"all00007": "llama", "eu00007": "eu00000", "llama": "llama", "other": "other"},
		},
		{
			what: "a rule for one adapter applies to no other", apart: []core.ModelName{"eu00000"}, known: []core.ModelName{"all00007"},
			eu: "all00007 eu00000 eu00001 llama", us: "all00007 llama",
			plans: map[core.ModelName]core.ModelName{"eu00000": "eu00000", "eu00007": "eu00001", "all00007": "all00007", "all00008": "llama"},
		},
		{
			what: "a rule for the base model applies to no adapter", apart: []core.ModelName{"llama"},
			eu: "all00000 eu00000 llama", us: "all00000 llama",
			plans: map[core.ModelName]core.ModelName{"all00007": "all00000"},
		},
	} {
		planned, view := Project(s, x, c.apart, c.known)
		if eu, us := names(planned.Region("eu").Models), names(planned.Region("us").Models); eu != c.eu || us != c.us {
			t.Errorf("%s: got the entries %q and %q, want %q and %q", c.what, eu, us, c.eu, c.us)
		}
		for name, want := range c.plans {
			if got := view.Plan(name); got != want {
				t.Errorf("%s: %s has the plan of %s, want that of %s", c.what, name, got, want)
			}
		}
		if _, again := Project(s, x, c.apart, c.known); !view.Equal(again) {
			t.Errorf("%s: the same inputs give another view", c.what)
		}
	}
}

func TestAnEntryAnywhereGivesAPlanEverywhere(t *testing.T) {
	eu, r := report(t, "eu", Group{Leader: "llama", Followers: []Follower{{Name: "m", Fingerprint: core.Fingerprint{Version: 3}}}})
	eu.Status.Models[0].InFlight = 5
	us := core.Report{Status: &core.Status{Agent: "us/a", Region: "us", Models: []core.ModelStatus{model("m")}}}
	s := snapshotOf(eu, us)
	planned, view := Project(s, indexOf(s, r), nil, nil)
	m := planned.Region("eu").Model("m")
	if m == nil || m.Follows != "llama" || m.InFlight != 0 || m.Fingerprint.Version != 3 || view.Shares("m") {
		t.Errorf("got the entry %+v", m)
	}
}

func TestPlansAreBounded(t *testing.T) {
	const count = 10 // regions, and bits of a name's number that say which of them have it
	var reports []core.Report
	var rosters []*Roster
	for bit := range count {
		g := Group{Leader: "llama", Adapters: true}
		for i := range 1 << count {
			if i>>bit&1 == 1 {
				g.Followers = append(g.Followers, Follower{Name: numbered("a", i)})
			}
		}
		rep, r := report(t, core.RegionID(fmt.Sprint("r", bit)), g)
		reports, rosters = append(reports, rep), append(rosters, r)
	}
	s := snapshotOf(reports...)
	_, view := Project(s, indexOf(s, rosters...), nil, nil)
	plans := map[core.ModelName]bool{}
	for name := range view.Index().All() {
		plans[view.Plan(name)] = true
	}
	if len(plans) != maxStandIns+1 || !plans["llama"] {
		t.Errorf("got %d plans, want %d and that of the base model", len(plans), maxStandIns)
	}
}

func TestNamesBeyondTheFleetLimitAreReported(t *testing.T) {
	var reports []core.Report
	var rosters []*Roster
	for _, region := range []core.RegionID{"a", "b", "c"} {
		rep, r := report(t, region, adapters("llama", string(region), 11_000))
		reports, rosters = append(reports, rep), append(rosters, r)
	}
	if got := indexOf(snapshotOf(reports...), rosters...).LeftOut(); len(got) != 33_000-MaxFleetNames {
		t.Errorf("%d names are left out, want %d", len(got), 33_000-MaxFleetNames)
	}
}

func TestLibraryOverTime(t *testing.T) {
	var l Library
	first, firstRoster := report(t, "eu", adapters("llama", "a", 2))
	second, secondRoster := report(t, "eu", adapters("llama", "a", 1))
	l.Add(firstRoster)
	l.Add(secondRoster)
	l.Sync(snapshotOf(first), start)
	before := l.Index()
	if l.Find(secondRoster.ID) != nil {
		t.Error("a roster that no status refers to is kept")
	}
	if wanted := l.Sync(snapshotOf(second), start); len(wanted) != 1 || wanted[0].ID != secondRoster.ID || l.Index() != before {
		t.Errorf("until the new roster arrives: wants %v, and the index is the same: %t", wanted, l.Index() == before)
	}

	l.Add(secondRoster)
	replaced := core.Report{Status: &core.Status{Agent: "eu/old", Region: "eu", Roster: core.RosterID{1}}, Heard: start.Add(-time.Minute)}
	s := snapshotOf(second, replaced)
	if wanted := l.Sync(s, start); len(wanted) > 0 {
		t.Errorf("wants %v", wanted)
	}
	const unloaded = "a00001"
	l.Sync(s, start.Add(departedFor-time.Second))
	if _, view := Project(s, l.Index(), nil, nil); view.Plan(unloaded) != "llama" || l.Index().Holders(unloaded) != nil {
		t.Errorf("an unloaded adapter has the plan of %s and the holders %v", view.Plan(unloaded), l.Index().Holders(unloaded))
	}
	if l.Sync(s, start.Add(departedFor)); l.Index().Knows(unloaded) || !l.Index().Knows("a00000") {
		t.Error("only the unloaded adapter should be forgotten")
	}
}
