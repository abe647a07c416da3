package spill

import (
	"slices"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
)

// withAdapters returns the spiller of us in a fleet in which the given regions have adapters of llama.
func withAdapters(t *testing.T, adapters map[core.RegionID][]core.ModelName) *Spiller {
	t.Helper()
	s := known(map[core.RegionID]int32{"us": 0, "ca": 10, "eu": 70, "ap": 140})()
	var library roster.Library
	for _, report := range s.Reports {
		g := roster.Group{Leader: "llama", Adapters: true}
		for _, name := range adapters[report.Status.Region] {
			g.Followers = append(g.Followers, roster.Follower{Name: name})
		}
		r, err := roster.New([]roster.Group{g})
		if err != nil {
			t.Fatal(err)
		}
		report.Status.Roster = r.ID
		library.Add(r)
	}
	library.Sync(s, epoch)
	return New(Options{Region: "us", Trips: noTrips, Names: noNames, Agent: "us/a", Snapshot: func() core.Snapshot { return s }, Followers: library.Index})
}

// leases returns the regions in which a model gets slots, until it gets no more.
func leases(s *Spiller, ms int, m core.ModelName) (out []core.RegionID) {
	for {
		lease, ok := s.Spill(at(ms), core.Query{Request: core.Request{Model: m}}, false)
		if !ok {
			return out
		}
		out = append(out, lease.Region())
	}
}

func TestAdaptersUseTheRowOfTheirBase(t *testing.T) {
	s := withAdapters(t, map[core.RegionID][]core.ModelName{"us": {"sql"}, "eu": {"sql", "law"}, "ap": {"law"}})
	row := rowFrom("us", "llama", room("ca", 1), room("eu", 2))
	row.Further, row.Leave = []core.SpillTarget{{Region: "ap", Budget: core.Slots(1)}}, 100
	s.Heard(at(0), row)
	for _, c := range []struct {
		model core.ModelName
		want  []core.RegionID
	}{
		{"sql", []core.RegionID{"eu", "eu"}},
		{"law", []core.RegionID{"ap"}}, // the budget in eu is spent
		{"llama", []core.RegionID{"ca"}},
		{"other", nil},
	} {
		if got := leases(s, 1, c.model); !slices.Equal(got, c.want) || s.Knows(c.model) != (c.want != nil) {
			t.Errorf("%s: got slots in %v, want %v", c.model, got, c.want)
		}
	}
	local, _ := s.Derived(at(1), "sql")
	remote, _ := s.Derived(at(1), "law")
	if local.Leave != 100 || remote.Leave != core.Whole || remote.Targets[1].Endpoint.Host != "ap.example.com" {
		t.Errorf("got the rows %+v and %+v", local, remote)
	}
}

func TestOwnRowPrevailsUntilWithdrawn(t *testing.T) {
	s := withAdapters(t, map[core.RegionID][]core.ModelName{"eu": {"sql"}})
	s.Heard(at(0), rowFrom("us", "llama", room("eu", 1)))
	s.Heard(at(0), rowFrom("us", "sql", room("ap", 1)))
	own := leases(s, 1, "sql")
	s.Heard(at(2), core.SpillRow{Source: "us", Model: "sql"})
	if got := append(own, leases(s, 3, "sql")...); !slices.Equal(got, []core.RegionID{"ap", "eu"}) {
		t.Errorf("got slots in %v", got)
	}
}

func TestAdaptersSpillWithoutDirectors(t *testing.T) {
	s := withAdapters(t, map[core.RegionID][]core.ModelName{"ap": {"law", "sql"}})
	s.Replan(at(0))
	if got := leases(s, 1, "sql"); len(got) == 0 || got[0] != "ap" || s.Offered(at(1), at(0), core.Query{Request: core.Request{Model: "sql"}}) {
		t.Errorf("got slots in %v, want some in ap that no director has offered", got)
	}
}

func TestAnyRowConfirmsTheOthers(t *testing.T) {
	s := withAdapters(t, nil)
	s.Heard(at(0), rowFrom("us", "llama", room("eu", 1)))
	req := core.Query{Request: core.Request{Model: "llama"}}
	if s.Offered(at(6000), at(3000), req) {
		t.Error("offered although the directors are silent")
	}
	s.Heard(at(5000), rowFrom("us", "mistral"))
	if !s.Offered(at(6000), at(3000), req) {
		t.Error("not offered after a confirmation")
	}
	s.Heard(at(31_000), rowFrom("us", "mistral"))
	if s.Offered(at(31_000), at(30_000), req) {
		t.Error("offered after its lifetime")
	}
}

func TestFollowersOutlastTheRowOfTheirLeader(t *testing.T) {
	s := withAdapters(t, map[core.RegionID][]core.ModelName{"eu": {"sql"}})
	s.Heard(at(0), rowFrom("us", "llama", room("eu", 1)))
	s.Heard(at(1), core.SpillRow{Source: "us", Model: "llama"})
	if leader, follower := leases(s, 2, "llama"), leases(s, 2, "sql"); len(leader) != 0 || len(follower) != 1 {
		t.Errorf("the leader got slots in %v, and its follower in %v", leader, follower)
	}
}

func TestLocalAdapterHasOnlyItsOwnTargets(t *testing.T) {
	s := withAdapters(t, map[core.RegionID][]core.ModelName{"us": {"law", "sql"}, "eu": {"sql"}})
	s.Heard(at(0), rowFrom("us", "llama", room("eu", 1)))
	for adapter, want := range map[core.ModelName]bool{"law": false, "sql": true} {
		if got := s.HasTarget(at(1), core.Query{Request: core.Request{Model: "llama", Adapter: adapter}}); got != want {
			t.Errorf("%s has a target: %t, want %t", adapter, got, want)
		}
	}
}
