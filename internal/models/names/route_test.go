package names

import (
	"math"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func anyModel(core.ModelName) bool { return true }

func TestChooseFollowsWeightsAndMovesFewUnits(t *testing.T) {
	before := Route{Name: "chat", Targets: []Target{{"a", 0, 70}, {"b", 1, 20}, {"b", 2, 10}, {"c", 0, 0}}}
	after := Route{Name: "chat", Targets: []Target{{"b", 2, 50}, {"a", 0, 70}, {"b", 1, 20}}}
	const units = 20_000
	counts := map[Target]float64{}
	for hash := range uint64(units) {
		was, _ := before.Choose(anyModel, hash)
		counts[was]++
		if now, _ := after.Choose(anyModel, hash); !now.Same(was) && now.Version != 2 {
			t.Fatalf("unit %d moved from %v to %v, whose weight did not rise", hash, was, now)
		}
	}
	for _, target := range before.Targets {
		if percent := 100 * counts[target] / units; math.Abs(percent-float64(target.Weight)) > 1 || target.Weight == 0 && percent > 0 {
			t.Errorf("%v got %.1f %%", target, percent)
		}
	}
}
