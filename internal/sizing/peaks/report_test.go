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

func TestKnownSlotsLimitWhatUnfilledPodsMayCarry(t *testing.T) {
	var h podspeed.History
	h.Add(time.Time{}, slices.Repeat([]podspeed.Run{{Prompt: 5, Answer: 50, First: 0.1, Rest: 4.9, Among: 8, FirstAmong: 8}}, 100))
	for _, isGuess := range []bool{false, true} {
		p := Pool{Pods: 1, Slots: 16, Unproven: isGuess}
		p.Fit(&h, Shape{Sample: 100, Prompt: Lengths{Mean: 5}, Answer: Lengths{Mean: 50}})
		if isTwofold := p.Ceiling > 1.9 && p.Ceiling < 2.1; !p.Unproven || isGuess && p.Ceiling != 0 || !isGuess && !isTwofold {
			t.Errorf("half-full pods, whose slots are a guess: %t; got %+v", isGuess, p)
		}
	}
}
