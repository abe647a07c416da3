package names

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
)

func onPod(name, short, base core.ModelName) listing.Model {
	return listing.Model{Name: name, Short: short, Base: base, APIs: []string{core.HTTP.String()}}
}

func agentIn(region core.RegionID, models ...listing.Model) Source {
	return Source{region, &listing.Listing{Models: models}, true}
}

func route(name core.ModelName, targets ...core.ModelName) Route {
	r := Route{Name: name}
	for _, model := range targets {
		r.Targets = append(r.Targets, Target{Model: model, Weight: 1})
	}
	return r
}

func anywhere(core.RegionID) bool { return true }

func TestSpellingsAcrossRegions(t *testing.T) {
	for what, c := range map[string]struct {
		other listing.Model
		want  core.ModelName
	}{
		"a replica":            {onPod("a:sql", "sql", "a"), "a:sql"},
		"a model of that name": {onPod("sql", "", ""), "sql"},
		"a name without pods":  {listing.Model{Name: "sql"}, "a:sql"},
		"one scaled to zero":   {listing.Model{Name: "sql", HadPods: true}, "sql"},
		"a second meaning":     {onPod("b:sql", "sql", "b"), ""},
		"one that has no pods": {listing.Model{Name: "b:sql", Short: "sql"}, "a:sql"},
	} {
		table := Build(Sources{Agents: []Source{agentIn("eu", onPod("a:sql", "sql", "a")), agentIn("us", c.other)}}, epoch)
		if got := cmp.Or(table.Resolve("sql"), &Entry{}).Name; got != c.want {
			t.Errorf("beside %s, sql means %q, want %q", what, got, c.want)
		}
	}
}

func TestSpellingsWidenNoKey(t *testing.T) {
	models := Of("eu", onPod("old:latest", "old", ""), onPod("new:latest", "new", ""))
	for _, c := range []struct {
		route        Route
		lists, sends core.ModelName
		want         string
	}{
		{route("chat", "old"), "old:latest", "chat", "old:latest"},
		{route("chat", "old:latest"), "old", "chat", "old:latest"},
		{route("chat", "old"), "chat", "old", ""},
		{route("old", "old", "new"), "old", "old", "old:latest"},
		{route("old", "old:latest", "new"), "old", "old:latest", "old:latest"},
		{route("old", "new"), "old", "old:latest", "new:latest"},
		{route("old", "new"), "new", "old:latest", "new:latest"},
		{route("old", "new"), "old:latest", "old:latest", "old:latest"},
		{route("old", "new"), "old:latest", "old", ""},
		{route("old:latest", "new"), "old", "old", "old:latest"},
		{Route{Name: "n", Targets: route("", "new:latest").Targets, Synonym: true}, "n", "new:latest", "new:latest"},
	} {
		table := models.WithRoutes([]Route{c.route})
		rights := table.RightsOf(func(name core.ModelName) bool { return name == c.lists })
		var served []string
		applied := cmp.Or(rights.Route(c.sends), new(route("", table.Canonical(c.sends))))
		for _, target := range applied.Targets {
			if rights.MaySend(c.sends) && applied.Permits(rights.Via(applied), target.Model) && rights.Reaches(target.Model) {
				served = append(served, string(target.Model))
			}
		}
		if got := strings.Join(served, " "); got != c.want {
			t.Errorf("with %v, a key for %s that sends %s gets %q, want %q", c.route, c.lists, c.sends, got, c.want)
		}
	}
	aliased := models.WithRoutes([]Route{route("old", "new")})
	if aliased.RightsOf(func(name core.ModelName) bool { return name == "old" }).Reaches("old:latest") {
		t.Error("a key for an alias reaches the model that the alias hides")
	}
}

func TestEachSpellingKeepsItsOwnRoute(t *testing.T) {
	routes := []Route{route("old", "a"), route("old:latest", "b")}
	for range 2 {
		got := Of("eu", onPod("old:latest", "old", "")).WithRoutes(routes).Routes()
		if !got["old"].Leads("a") || !got["old:latest"].Leads("b") {
			t.Errorf("got %v and %v", got["old"], got["old:latest"])
		}
		slices.Reverse(routes)
	}
}

func TestModelThatHasLeft(t *testing.T) {
	before := Of("us", onPod("m:latest", "m", ""), onPod("sql", "", "m:latest"))
	next := func(previous *Table, after time.Duration, removed, retired []core.ModelName) *Table {
		return Build(Sources{
			Agents: []Source{{"us", &listing.Listing{Removed: removed}, true}}, Retired: retired,
			Previous: previous, Serves: func(core.RegionID, core.ModelName) bool { return false },
		}, epoch.Add(after))
	}
	gone, model := next(before, 0, nil, nil), []core.ModelName{"m:latest"}
	for what, c := range map[string]struct {
		table        *Table
		has, removed bool
	}{
		"with its pods":      {gone, true, false},
		"six days ago":       {next(gone, 6*24*time.Hour, nil, nil), true, false},
		"a week ago":         {next(gone, rememberFor, nil, nil), false, false},
		"a running server":   {next(before, 0, model, nil), false, true},
		"before a restart":   {next(next(before, 0, model, nil), time.Hour, nil, nil), false, true},
		"and is now retired": {next(gone, 0, nil, model), false, true},
	} {
		for _, name := range []core.ModelName{"m:latest", "m", "sql"} {
			if c.table.Has(name) != c.has || c.table.WasRemoved(name) != c.removed {
				t.Errorf("%s has left %s: known %t, removed %t", name, what, c.table.Has(name), c.table.WasRemoved(name))
			}
		}
	}
}

func TestHolders(t *testing.T) {
	copyWith := func(version, tokens int64) listing.Model {
		return onPod("m", "", "").Merge(listing.Model{Versions: []int64{version}, Contexts: []int64{tokens}})
	}
	table := Build(Sources{Agents: []Source{
		agentIn("empty", listing.Model{Name: "m"}), agentIn("eu", copyWith(1, 100)), agentIn("none"),
		{Region: "old", Listing: agentIn("", listing.Model{Name: "m"}).Listing}, agentIn("us", copyWith(2, 1000)),
	}}, epoch)
	for version, want := range map[int64]string{0: "[empty eu old us] [none]", 2: "[empty old us] [eu none]", 3: "[empty eu old us] [none]"} {
		holders := table.Holders(&core.Request{Model: "m", Version: version}, anywhere)
		unable := slices.DeleteFunc([]core.RegionID{"empty", "eu", "none", "old", "us"}, func(id core.RegionID) bool { return !holders.IsUnable(id) })
		if got := fmt.Sprint(holders.Regions(), unable); got != want {
			t.Errorf("version %d: got %s, want %s", version, got, want)
		}
	}
	if able := table.Holders(&core.Request{Model: "m", Version: 2}, func(id core.RegionID) bool { return id == "eu" }).Regions(); fmt.Sprint(able) != "[eu]" {
		t.Errorf("a bound request may use %v", able)
	}
	for than, want := range map[core.RegionID]string{"eu": "[us]", "us": "[]", "old": "[eu us]"} {
		if got := fmt.Sprint(table.Larger(&core.Request{Model: "m"}, anywhere, than)); got != want {
			t.Errorf("larger than %s: got %s, want %s", than, got, want)
		}
	}
}

func TestAmbiguousShortNameIsNotWaitedFor(t *testing.T) {
	first, second := onPod("a:sql", "sql", "a"), onPod("b:sql", "sql", "b")
	serves := func(core.RegionID, core.ModelName) bool { return true }
	beforeListings := Of("eu", listing.Model{Name: "sql"})
	both := Build(Sources{Agents: []Source{agentIn("eu", first), agentIn("us", second)}, Previous: beforeListings, Serves: serves}, epoch)
	if !both.WasRemoved("sql") {
		t.Error("a name that fits two adapters is still expected")
	}
	one := Build(Sources{Agents: []Source{agentIn("eu", first)}, Previous: both, Serves: serves}, epoch)
	if one.WasRemoved("sql") || one.Canonical("sql") != "a:sql" {
		t.Error("the name does not mean the remaining adapter")
	}
}
