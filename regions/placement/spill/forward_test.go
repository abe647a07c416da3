package spill

import (
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
)

var onlyLlama = &listing.Listing{Models: []listing.Model{{Name: "llama"}}}

func TestOnlyAClosedLastCopyIsExpectedBack(t *testing.T) {
	t.Run("with a listing", func(t *testing.T) { checkLastCopy(t, true) })
	t.Run("without one", func(t *testing.T) { checkLastCopy(t, false) })
}

func checkLastCopy(t *testing.T, isDescribed bool) {
	t.Helper()
	table := names.Build(names.Sources{Agents: []names.Source{{Region: "eu", Listing: onlyLlama, Described: isDescribed}}}, epoch)
	fleet := core.NewSnapshot([]core.Report{{Heard: epoch, Status: &core.Status{
		Agent: "eu/a", Region: "eu", Draining: true, Endpoints: []core.Endpoint{{Host: "eu"}},
		Models: []core.ModelStatus{{Name: "llama", Pods: core.PodCounts{Ready: 1}}},
	}}})
	for end, want := range map[core.End]bool{core.EndPodLost: true, core.EndNotStarted: false} {
		s := usAgent("us/a", func() core.Snapshot { return fleet })
		s.opts.Names = func() *names.Table { return table }
		req := core.Query{Request: core.Request{Model: "llama"}}
		lease, ok := s.Forward(epoch, req)
		if !ok {
			t.Fatal("the drained region takes no request")
		}
		lease.Done(epoch, core.Outcome{End: end})
		soon, late := s.Expects(epoch.Add(30*time.Second), req), s.Expects(epoch.Add(time.Minute), req)
		if soon != want || late {
			t.Errorf("after %v, it is expected at 30 s: %t, and at 60 s: %t", end, soon, late)
		}
	}
}

func TestSequenceKeepsItsRegionWhileOthersAreUpgraded(t *testing.T) {
	step := core.Query{Request: core.Request{Model: "llama", State: core.State{Kind: core.StateSequence, ID: "7"}}}
	for _, upgraded := range [][]core.RegionID{nil, {"eu"}, {"jp"}, {"eu", "jp"}} {
		table := names.Build(names.Sources{Agents: []names.Source{
			{Region: "eu", Listing: onlyLlama, Described: slices.Contains(upgraded, "eu")},
			{Region: "jp", Listing: onlyLlama, Described: slices.Contains(upgraded, "jp")},
		}}, epoch)
		s := New(Options{Region: "us", Trips: noTrips, Agent: "us/a", Snapshot: func() core.Snapshot { return core.NewSnapshot(nil) }})
		s.Heard(epoch, core.SpillRow{
			Source: "us", Model: "llama", Lifetime: time.Minute,
			Targets: []core.SpillTarget{{Region: "eu"}, {Region: "jp", Budget: core.Slots(8)}},
		})
		s.opts.Names = func() *names.Table { return table }
		lease, ok := s.Forward(epoch, step)
		if !ok || lease.Region() != "eu" || lease.MayWait != slices.Contains(upgraded, "eu") {
			t.Errorf("with %v upgraded, got %+v", upgraded, lease)
		}
	}
}

// twoRemoteRegions returns the spiller of a region without pods.
func twoRemoteRegions(pods core.PodCounts) *Spiller {
	var sources names.Sources
	var reports []core.Report
	row := core.SpillRow{Source: "us", Model: "llama", Lifetime: time.Minute}
	for _, id := range []core.RegionID{"eu", "jp"} {
		sources.Agents = append(sources.Agents, names.Source{Region: id, Listing: onlyLlama, Described: true})
		row.Targets = append(row.Targets, core.SpillTarget{Region: id})
		reports = append(reports, core.Report{Heard: epoch, Status: &core.Status{
			Agent: core.AgentID(id + "/a"), Region: id, Endpoints: []core.Endpoint{{Host: string(id)}},
			Models: []core.ModelStatus{{Name: "llama", Pods: pods}},
		}})
	}
	spiller := New(Options{Region: "us", Trips: noTrips, Agent: "us/a", Snapshot: func() core.Snapshot { return core.NewSnapshot(reports) }})
	spiller.Heard(epoch, row)
	spiller.opts.Names = func() *names.Table { return names.Build(sources, epoch) }
	return spiller
}

// A queued request's deadline can fall between the end of another request and the next poll of the queue.
func TestBusyRegionsAreExpectedWhenRoomAppears(t *testing.T) {
	s := twoRemoteRegions(core.PodCounts{Ready: 1})
	req := core.Query{Request: core.Request{Model: "llama"}}
	var running []*place.QueueLease
	for range 10 {
		if lease, ok := s.Forward(epoch, req); ok {
			running = append(running, lease)
		}
	}
	if len(running) != 2*cautiousRounds {
		t.Fatalf("two regions of one slot got %d requests", len(running))
	}
	if s.Expects(epoch, core.Query{Request: core.Request{Model: "llama", Replayable: true}}) {
		t.Error("a request that is never held back may wait here")
	}
	if !s.Expects(epoch, core.Query{Request: core.Request{Model: "llama"}, ExcludedRegions: []core.RegionID{"jp"}}) {
		t.Error("the last region is not expected")
	}
	for ended, lease := range running {
		if !s.Expects(epoch, req) {
			t.Errorf("no region is expected after %d requests have ended", ended)
		}
		lease.Done(epoch, core.Outcome{End: core.EndServed})
	}
	if s.Expects(epoch, req) {
		t.Error("regions that hold no request extend the wait")
	}
}

type fullProvider struct{}

func (fullProvider) Ready(time.Time) bool { return false }
func (fullProvider) Claim(time.Time) bool { return false }

func TestOnlyRegionsThatReportPodsAreExpected(t *testing.T) {
	for name, c := range map[string]struct {
		pods    core.PodCounts
		silence time.Duration
		want    bool
	}{
		"working":      {pods: core.PodCounts{Ready: 1}, want: true},
		"without pods": {},
		"stalled":      {pods: core.PodCounts{Ready: 1}, silence: 2 * time.Minute},
	} {
		for _, req := range []core.Query{{Request: core.Request{Model: "llama"}}, {Request: core.Request{Model: "llama", Replayable: true}, LastResort: fullProvider{}}} {
			s := twoRemoteRegions(c.pods)
			if _, ok := s.Forward(epoch, req); !ok {
				t.Fatalf("%s: the first request is held back", name)
			}
			if got := s.Expects(epoch.Add(c.silence), req); got != c.want {
				t.Errorf("%s, with provider %v: expected is %t", name, req.LastResort, got)
			}
		}
	}
}

func TestRemovedModelIsFreedAfterItsLastRequest(t *testing.T) {
	table := names.Of("eu", listing.Model{Name: "llama"})
	s := usAgent("us/a", func() core.Snapshot { return core.NewSnapshot(nil) })
	s.opts.Names = func() *names.Table { return table }
	s.Heard(epoch, rowFrom("us", "llama", room("eu", 1)))
	lease, ok := s.Spill(epoch, core.Query{Request: core.Request{Model: "llama"}}, true)
	if !ok {
		t.Fatal("the request did not spill")
	}
	table = names.Build(names.Sources{Retired: []core.ModelName{"llama"}}, epoch)
	s.Heard(epoch, core.SpillRow{Source: "us", Model: "llama"})
	later := epoch.Add(time.Hour)
	if s.Replan(later); len(s.usage) != 1 {
		t.Error("the running request is no longer counted")
	}
	lease.Done(later, core.Outcome{End: core.EndServed})
	if s.Replan(later); len(s.usage)+len(s.rows) > 0 {
		t.Errorf("%v and %v are left", s.usage, s.rows)
	}
}
