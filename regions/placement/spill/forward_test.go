package spill

import (
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/models/listing"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/regions"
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
	fleet := regions.NewSnapshot([]regions.Report{{Heard: epoch, Status: &regions.Status{
		Agent: "eu/a", Region: "eu", Draining: true, Endpoints: []regions.Endpoint{{Host: "eu"}},
		Models: []regions.ModelStatus{{Name: "llama", Pods: regions.PodCounts{Ready: 1}}},
	}}})
	for end, want := range map[regions.End]bool{regions.EndPodLost: true, regions.EndNotStarted: false} {
		s := usAgent("us/a", func() regions.Snapshot { return fleet })
		s.opts.Names = func() *names.Table { return table }
		req := regions.Request{Model: "llama"}
		lease, ok := s.Forward(epoch, req)
		if !ok {
			t.Fatal("the drained region takes no request")
		}
		lease.Done(epoch, regions.Outcome{End: end})
		soon, late := s.Expects(epoch.Add(30*time.Second), req), s.Expects(epoch.Add(time.Minute), req)
		if soon != want || late {
			t.Errorf("after %v, it is expected at 30 s: %t, and at 60 s: %t", end, soon, late)
		}
	}
}

func TestSequenceKeepsItsRegionWhileOthersAreUpgraded(t *testing.T) {
	step := regions.Request{Model: "llama", State: regions.State{Kind: regions.StateSequence, ID: "7"}}
	for _, upgraded := range [][]regions.ID{nil, {"eu"}, {"jp"}, {"eu", "jp"}} {
		table := names.Build(names.Sources{Agents: []names.Source{
			{Region: "eu", Listing: onlyLlama, Described: slices.Contains(upgraded, "eu")},
			{Region: "jp", Listing: onlyLlama, Described: slices.Contains(upgraded, "jp")},
		}}, epoch)
		s := New(Options{Region: "us", Trips: noTrips, Agent: "us/a", Snapshot: func() regions.Snapshot { return regions.NewSnapshot(nil) }})
		s.Heard(epoch, regions.SpillRow{
			Source: "us", Model: "llama", Lifetime: time.Minute,
			Targets: []regions.SpillTarget{{Region: "eu"}, {Region: "jp", Budget: regions.Slots(8)}},
		})
		s.opts.Names = func() *names.Table { return table }
		lease, ok := s.Forward(epoch, step)
		if !ok || lease.Region() != "eu" || lease.MayWait != slices.Contains(upgraded, "eu") {
			t.Errorf("with %v upgraded, got %+v", upgraded, lease)
		}
	}
}

// twoRemoteRegions returns the spiller of a region without pods.
func twoRemoteRegions(pods regions.PodCounts) *Spiller {
	var sources names.Sources
	var reports []regions.Report
	row := regions.SpillRow{Source: "us", Model: "llama", Lifetime: time.Minute}
	for _, id := range []regions.ID{"eu", "jp"} {
		sources.Agents = append(sources.Agents, names.Source{Region: id, Listing: onlyLlama, Described: true})
		row.Targets = append(row.Targets, regions.SpillTarget{Region: id})
		reports = append(reports, regions.Report{Heard: epoch, Status: &regions.Status{
			Agent: regions.AgentID(id + "/a"), Region: id, Endpoints: []regions.Endpoint{{Host: string(id)}},
			Models: []regions.ModelStatus{{Name: "llama", Pods: pods}},
		}})
	}
	spiller := New(Options{Region: "us", Trips: noTrips, Agent: "us/a", Snapshot: func() regions.Snapshot { return regions.NewSnapshot(reports) }})
	spiller.Heard(epoch, row)
	spiller.opts.Names = func() *names.Table { return names.Build(sources, epoch) }
	return spiller
}

// A queued request's deadline can fall between the end of another request and the next poll of the queue.
func TestBusyRegionsAreExpectedWhenRoomAppears(t *testing.T) {
	s := twoRemoteRegions(regions.PodCounts{Ready: 1})
	req := regions.Request{Model: "llama"}
	var running []*place.QueueLease
	for range 10 {
		if lease, ok := s.Forward(epoch, req); ok {
			running = append(running, lease)
		}
	}
	if len(running) != 2*cautiousRounds {
		t.Fatalf("two regions of one slot got %d requests", len(running))
	}
	if s.Expects(epoch, regions.Request{Model: "llama", Replayable: true}) {
		t.Error("a request that is never held back may wait here")
	}
	if !s.Expects(epoch, regions.Request{Model: "llama", Not: []regions.ID{"jp"}}) {
		t.Error("the last region is not expected")
	}
	for ended, lease := range running {
		if !s.Expects(epoch, req) {
			t.Errorf("no region is expected after %d requests have ended", ended)
		}
		lease.Done(epoch, regions.Outcome{End: regions.EndServed})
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
		pods    regions.PodCounts
		silence time.Duration
		want    bool
	}{
		"working":      {pods: regions.PodCounts{Ready: 1}, want: true},
		"without pods": {},
		"stalled":      {pods: regions.PodCounts{Ready: 1}, silence: 2 * time.Minute},
	} {
		for _, req := range []regions.Request{{Model: "llama"}, {Model: "llama", Replayable: true, LastResort: fullProvider{}}} {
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
	s := usAgent("us/a", func() regions.Snapshot { return regions.NewSnapshot(nil) })
	s.opts.Names = func() *names.Table { return table }
	s.Heard(epoch, rowFrom("us", "llama", room("eu", 1)))
	lease, ok := s.Spill(epoch, regions.Request{Model: "llama"}, true)
	if !ok {
		t.Fatal("the request did not spill")
	}
	table = names.Build(names.Sources{Retired: []regions.ModelName{"llama"}}, epoch)
	s.Heard(epoch, regions.SpillRow{Source: "us", Model: "llama"})
	later := epoch.Add(time.Hour)
	if s.Replan(later); len(s.usage) != 1 {
		t.Error("the running request is no longer counted")
	}
	lease.Done(later, regions.Outcome{End: regions.EndServed})
	if s.Replan(later); len(s.usage)+len(s.rows) > 0 {
		t.Errorf("%v and %v are left", s.usage, s.rows)
	}
}
