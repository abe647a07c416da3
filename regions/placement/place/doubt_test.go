package place_test

import (
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
)

func TestSpareLeavesOnlyLocalSlotsToTheQueue(t *testing.T) {
	for _, c := range []struct {
		queued bool
		room   []core.RegionID
		want   string // empty for no slot
	}{
		{false, []core.RegionID{"eu"}, "pod a"},
		{true, []core.RegionID{"eu"}, "region eu"},
		{true, nil, ""},
	} {
		places := &place.Places{Pool: podsOf(1, "a"), Spill: &elsewhere{room: c.room}, SpilledIn: new(place.SpilledIn)}
		search := place.Search{Places: places, Query: &core.Query{Request: core.Request{Model: llama}}}
		got := ""
		if to := search.ClaimSpare(epoch, c.queued); !to.None() {
			got = to.String()
		}
		if got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestSpareExceedsBudgetsOnlyWhenLeavingAnotherRegion(t *testing.T) {
	for _, stalled := range []bool{false, true} {
		peers := &elsewhere{room: []core.RegionID{"ap"}}
		places := &place.Places{Pool: podsOf(1, "a"), Spill: peers, SpilledIn: new(place.SpilledIn)}
		search := place.Search{Places: places, Query: &core.Query{Request: core.Request{Model: llama}}}
		if first := search.ClaimSpare(epoch, true); stalled {
			search.Ban(first)
		} else {
			search.Exclude(first.Region.Region()) // as after a refusal
		}
		peers.room = []core.RegionID{"eu"}
		if to := search.ClaimSpare(epoch, true); to.None() || peers.must[1] != stalled {
			t.Errorf("stalled at a peer: %t; got %v, beyond the budgets: %v", stalled, to, peers.must)
		}
	}
}
