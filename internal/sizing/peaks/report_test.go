package peaks

import (
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/sizing/podspeed"
)

func TestACachedLoadHasTheSpeedOfWarmCaches(t *testing.T) {
	cold := podspeed.Run{Prompt: 1000, Answer: 1, First: 3.5, Among: 1, FirstAmong: 1}
	warm := podspeed.Run{Prompt: 1000, Cached: 1000, Answer: 1, First: 0.5, Among: 1, FirstAmong: 1}
	var h podspeed.History
	h.Add(time.Time{}, slices.Repeat([]podspeed.Run{cold}, 100))
	h.Add(time.Time{}, slices.Repeat([]podspeed.Run{warm}, 100))
	for cached, want := range map[float64]float64{950: 2, 500: 0.5} {
		p := Pool{Pods: 1, Slots: 1}
		p.Fit(&h, Shape{Sample: 100, Prompt: Lengths{Mean: 1000}, Cached: cached})
		if p.Throughput != want {
			t.Errorf("with %g cached tokens: %g requests a second, want %g", cached, p.Throughput, want)
		}
	}
}
