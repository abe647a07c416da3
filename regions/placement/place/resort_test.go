package place_test

import (
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/placement/place/placetest"
)

// room is a last resort with that many free slots.
type room int

func (r *room) Ready(time.Time) bool { return *r > 0 }

func (r *room) Claim(time.Time) bool {
	*r--
	return true
}

// overBudget is a Spiller whose regions have no budget left.
type overBudget struct {
	placetest.NoTargets
	ids []string
}

func (o overBudget) Spill(_ time.Time, req core.Query, must bool) (place.SpillLease, bool) {
	for _, id := range o.ids {
		if must && !slices.Contains(req.ExcludedRegions, core.RegionID(id)) {
			return region(id), true
		}
	}
	return nil, false
}

func TestEveryRegionIsAskedBeforeTheLastResort(t *testing.T) {
	free := room(1)
	places := &place.Places{Pool: podsOf(1, "a"), Spill: overBudget{ids: []string{"x", "y", "z"}}, SpilledIn: new(place.SpilledIn)}
	places.Pool.Claim(epoch, core.Query{Request: core.Request{Model: llama}})
	s := &place.Search{Places: places, Query: &core.Query{Request: core.Request{Model: llama}, LastResort: &free}}
	if s.Try(epoch, admit.QueueState{}) == admit.Done {
		t.Fatal("the request left a short queue")
	}
	for i, want := range []string{"region x", "region y", "region z", "nowhere"} {
		now := at(2000 * i) // slow refusals must not start the round again
		s.Begin(now)
		verdict := s.Try(now, admit.QueueState{Overflow: true})
		if to, _ := s.Found(); verdict != admit.Done || to.String() != want || s.Resorted() != (want == "nowhere") {
			t.Fatalf("went to %s, want %s", to, want)
		}
	}
}

func TestLastResortIsReachedPastOtherRequestsInOrder(t *testing.T) {
	free := room(0)
	places := &place.Places{Pool: podsOf(1, "a"), SpilledIn: new(place.SpilledIn)}
	places.Pool.Claim(epoch, core.Query{Request: core.Request{Model: llama}})
	queues := admit.NewQueues(admit.DefaultOptions())
	offer := func(ms int, last core.LastResort) *place.Search {
		s := &place.Search{Places: places, Query: &core.Query{Request: core.Request{Model: llama}, LastResort: last}}
		if _, err := queues.Offer(at(ms), admit.NewEntry(s.Query), at(ms), s.Try, func(time.Time, error) {}); err != nil {
			t.Fatal(err)
		}
		return s
	}
	offer(0, nil)
	first := offer(1, &free)
	queues.Poll(at(1000), llama, core.ForSlot)
	free = 1
	second := offer(1001, &free)
	queues.Poll(at(1002), llama, core.ForSlot)
	if !first.Resorted() || second.Resorted() || queues.Waiting()[llama] != 2 {
		t.Errorf("first %t, second %t, and %d wait", first.Resorted(), second.Resorted(), queues.Waiting()[llama])
	}
}

func TestLastResortIsReachedWhenAQuickQueueStops(t *testing.T) {
	queues := admit.NewQueues(admit.DefaultOptions())
	for ms := range 10 {
		verdict := admit.Wait
		try := func(time.Time, admit.QueueState) admit.TryResult { return verdict }
		if _, err := queues.Offer(at(ms), admit.Entry{Request: core.Request{Model: llama}}, at(ms), try, func(time.Time, error) {}); err != nil {
			t.Fatal(err)
		}
		verdict = admit.Done
		queues.Free(at(ms+1), llama)
	}
	free := room(1)
	s := &place.Search{Places: &place.Places{Pool: podsOf(1, "a")}, Query: &core.Query{Request: core.Request{Model: llama}, LastResort: &free}}
	s.Places.Pool.Claim(epoch, core.Query{Request: core.Request{Model: llama}})
	if _, err := queues.Offer(at(20), admit.NewEntry(s.Query), at(20), s.Try, func(time.Time, error) {}); err != nil || s.Resorted() {
		t.Fatalf("the request did not queue: %v", err)
	}
	if queues.Poll(at(600), llama, core.ForSlot); !s.Resorted() {
		t.Error("the request still waits")
	}
}
