package place_test

import (
	"slices"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
)

// More requests than any budget allows spill over from a full region to one that drops packets.
func TestRequestsThatCannotReachAPeerRejoinTheirQueue(t *testing.T) {
	places := &place.Places{Pool: podsOf(1, "a"), Spill: &elsewhere{}, SpilledIn: new(place.SpilledIn)}
	if (&place.Search{Places: places, Query: &core.Query{Request: core.Request{Model: llama}}}).ClaimSpare(epoch, false).None() {
		t.Fatal("the pod's only slot was not taken")
	}
	var budgets retry.Budgets
	for i := range 100 {
		search := &place.Search{Places: places, Query: &core.Query{Request: core.Request{Model: llama}}}
		policy := retry.Policy{Search: search, Tries: retry.Tries{Budgets: &budgets, Model: llama, Misses: 8}, Futility: new(retry.Futility)}
		result := retry.Result{Dest: place.Place{Region: region("eu")}, At: retry.Peer, Stage: retry.Unsent, Cause: retry.Unreached, Begun: epoch}
		step := policy.Next(epoch, result, retry.Facts{Rerun: retry.Always})
		if step.Do != retry.Queue || !slices.Contains(search.Query.ExcludedRegions, "eu") {
			t.Fatalf("request %d: action %d, ruling out %v", i, step.Do, search.Query.ExcludedRegions)
		}
	}
}
