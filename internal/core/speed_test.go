package core

import (
	"math"
	"testing"
	"time"
)

func speedOf(pace time.Duration, chance Permille) Speed {
	return Speed{Paces: [...]time.Duration{pace, pace, pace, pace}, Chance: chance, Took: 1000}
}

func TestSlowdownMustHoldForEveryPace(t *testing.T) {
	fast, slow := speedOf(100, 0), speedOf(600, 0)
	otherMix := slow
	otherMix.Paces[2] = 150
	for name, c := range map[string]struct {
		own, other Speed
		want       float64
	}{
		"slower":            {slow, fast, 6},
		"faster":            {fast, slow, 1},
		"within chance":     {speedOf(250, 1000), fast, 1},
		"other requests":    {otherMix, fast, 1.5},
		"unknown":           {Speed{}, fast, 1},
		"beside an unknown": {slow, Speed{}, 1},
	} {
		if got := c.own.Slowdown(c.other); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestLikelySlowdownNeedsAProvenOne(t *testing.T) {
	fast := Speed{Paces: [4]time.Duration{100, 100, 100, 100}, Took: 1}
	for paces, want := range map[[4]time.Duration]float64{
		{200, 200, 200, 200}: 2,
		{800, 800, 200, 200}: 4,
		{900, 900, 900, 150}: 2.25,
		{900, 900, 900, 100}: 1,
	} {
		if got := (Speed{Paces: paces, Took: 1}).LikelySlowdown(fast); math.Abs(got-want) > 1e-9 {
			t.Errorf("%d: got %v, want %v", paces, got, want)
		}
	}
}

func TestRegionIsSlowOnlyIfAllItsAgentsFindItSo(t *testing.T) {
	fast := ModelStatus{Speed: speedOf(100, 0), StartSpeed: speedOf(10, 0)}
	slow := ModelStatus{Speed: speedOf(600, 0), StartSpeed: speedOf(60, 0), Failing: 700}
	for _, got := range []ModelStatus{mergeModel(fast, slow), mergeModel(slow, fast)} {
		if got.Speed != fast.Speed || got.StartSpeed != fast.StartSpeed || got.Failing != 700 {
			t.Errorf("got %+v", got)
		}
	}
	for _, got := range []ModelStatus{mergeModel(ModelStatus{}, slow), mergeModel(slow, ModelStatus{})} {
		if got.Speed != slow.Speed || got.StartSpeed != slow.StartSpeed {
			t.Errorf("beside an agent without measurements, got %+v", got)
		}
	}
}
