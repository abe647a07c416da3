package soonest

import (
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func threeRegions() []Region {
	return []Region{{ID: "eu", Pods: 4, IsHelper: true}, {ID: "us", Pods: 4, IsHelper: true}, {ID: "tokyo", Pods: 4, IsHelper: true}}
}

// keepersOf returns the sorted keepers of a text, as the gateway of the first region sees them.
func keepersOf(text Text, fleet []Region) (ids []core.RegionID) {
	fleet = slices.Clone(fleet)
	MarkKeepers(text, &fleet[0], fleet[1:])
	for _, r := range fleet {
		if r.Keeps {
			ids = append(ids, r.ID)
		}
	}
	slices.Sort(ids)
	return ids
}

func TestGatewaysAgreeOnKeepersAndALossMovesOnlyItsTexts(t *testing.T) {
	fleet := threeRegions()
	fleet[0].Pods = 8
	reversed := slices.Clone(fleet)
	slices.Reverse(reversed)
	kept := map[core.RegionID]int{}
	for key := range uint64(4000) {
		text := Text{Key: key}
		keeper := keepersOf(text, fleet)
		if other := keepersOf(text, reversed); len(keeper) != 1 || !slices.Equal(keeper, other) {
			t.Fatalf("text %d: one gateway chooses %v, and another %v", key, keeper, other)
		}
		if after := keepersOf(text, fleet[:2]); keeper[0] != "tokyo" && !slices.Equal(keeper, after) {
			t.Fatalf("text %d moves from %v to %v when tokyo is lost", key, keeper, after)
		}
		kept[keeper[0]]++
	}
	if kept["eu"] < 1900 || kept["eu"] > 2100 {
		t.Errorf("eu has half of the pods, and the texts are divided as %v", kept)
	}
}

func TestABusyTextHasMoreKeepers(t *testing.T) {
	for share, want := range map[float64]int{0.05: 1, 0.2: 2, 0.5: 0} { // none is marked if all are needed
		if got := keepersOf(Text{Key: 1, Share: share}, threeRegions()); len(got) != want {
			t.Errorf("a text with %g of the prompts has the keepers %v, want %d", share, got, want)
		}
	}
}

func TestOnlyHelpersWithTheSameWeightsKeepTexts(t *testing.T) {
	fleet := append(threeRegions(), Region{ID: "mumbai", Pods: 40})
	fleet[2].OtherWeights = true
	for key := range uint64(100) {
		if got := keepersOf(Text{Key: key}, fleet); len(got) != 1 || got[0] != "eu" && got[0] != "us" {
			t.Fatalf("text %d has the keepers %v", key, got)
		}
	}
}

func TestAQuestionGoesToItsKeeperOnlyIfThatPays(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*scene)
		leaves bool
	}{
		"caches are short of room": {func(*scene) {}, true},
		"room to spare":            {func(s *scene) { s.req.Text.Fill = 0.65 }, false},
		"the same with evictions":  {func(s *scene) { s.req.Text.Fill, s.req.Text.HasEvicted = 0.65, true }, true},
		"misses in empty caches":   {func(s *scene) { s.req.Text.Fill, s.req.Text.HasEvicted = 0.3, true }, false},
		"caches of unknown size":   {func(s *scene) { s.req.Text.Fill = 0 }, false},
		"a slow link":              {func(s *scene) { s.target.Upload = 4 * time.Second }, false},
		"home keeps it too":        {func(s *scene) { s.home.Keeps = true }, false},
		"the keeper has no slot":   {func(s *scene) { s.target.HasSlot = false }, false},
	} {
		s := newScene()
		s.setRequests(24, 24)
		s.req.Text = Text{Bytes: 72_000, Fill: 0.9}
		s.home.Cached, s.target.Keeps = 72_000, true
		c.change(&s)
		if leaves := s.choose(s.target).Region != nil; leaves != c.leaves {
			t.Errorf("%s: leaves: %t", name, leaves)
		}
	}
}
