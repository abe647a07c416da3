package zonerules

import (
	"reflect"
	"testing"

	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/core"
)

func boundTo(region core.RegionID) Name {
	return Name{Label: "chat", Model: "m", Only: []core.RegionID{region}}
}

func TestPrecedence(t *testing.T) {
	file, ref := []Rule{boundTo("file")}, boundTo("").Ref()
	signed, copied, unreadable := Change(boundTo("signed")), Change(boundTo("copy")), Change(boundTo("signed"))
	copied.Copy = true
	unreadable.Record = []byte(`{"Label":"chat","Model":"m","OnlyOnMondays":true}`)
	for name, c := range map[string]struct {
		files  []Rule
		stored Stored
		listed []changeset.Ref
		want   []Rule
	}{
		"only the files":                   {file, nil, nil, file},
		"signed over the files":            {file, Stored{ref: signed}, nil, []Rule{boundTo("signed")}},
		"the files over a copy":            {file, Stored{ref: copied}, nil, file},
		"a copy for lost files":            {nil, Stored{ref: copied}, nil, []Rule{boundTo("copy")}},
		"no copy of a deleted rule":        {nil, Stored{ref: copied}, []changeset.Ref{ref}, nil},
		"signed after a deletion":          {nil, Stored{ref: signed}, []changeset.Ref{ref}, []Rule{boundTo("signed")}},
		"an unknown setting closes a name": {file, Stored{ref: unreadable}, nil, []Rule{boundTo(nowhere)}},
	} {
		got := Merge(c.files, c.stored, c.listed)
		if !reflect.DeepEqual(got.Rules, c.want) {
			t.Errorf("%s: got %+v, want %+v", name, got.Rules, c.want)
		}
		if again := Merge(c.files, c.stored, got.Listed); !reflect.DeepEqual(again.Rules, c.want) {
			t.Errorf("%s: the next call gives %+v, after %+v", name, again, got)
		}
	}
}

func TestNameKeepsItsRestrictionWithoutItsPolicy(t *testing.T) {
	name := boundTo("eu")
	name.Policy = "gone"
	hosts, problems := Hosts([]Rule{name})
	if len(hosts) != 1 || !hosts[0].IsBound() || len(problems) != 1 {
		t.Errorf("got %+v and %v, want a bound host and one problem", hosts, problems)
	}
}
