package podspeed

import (
	"math"
	"slices"
	"testing"
)

const contextTokens = 100_000

// turns returns requests that run among so many, on a pod that needs 3 s to read a context and 0.5 s for the rest.
func turns(count int, among, cachedShare float64) []Run {
	first := 0.1 + 3*(1-cachedShare)
	turn := Run{
		Prompt: contextTokens, Cached: cachedShare * contextTokens, Answer: 11,
		First: among * first, Rest: among * 0.4, Among: among, FirstAmong: among,
	}
	return slices.Repeat([]Run{turn}, count)
}

func turnsPerSecond(h *History, cachedShare float64) float64 {
	fit, _ := h.FitCached(16, cachedShare)
	return Throughput(fit.Slow, contextTokens, 11, min(16, fit.Reach))
}

func TestColdCachesCountOnlyForLoadsThatMissThem(t *testing.T) {
	var h History
	h.Add(noon, turns(200, 16, 0))
	h.Add(noon, turns(200, 4, 1))
	if got := turnsPerSecond(&h, 0.97); math.Abs(got-2) > 0.01 {
		t.Errorf("a cached load gets %.2f turns a second, want 2", got)
	}
	if got := turnsPerSecond(&h, 0.5); got > 0.5 {
		t.Errorf("a half cached load gets %.2f turns a second, want at most 0.5", got)
	}
}

func TestAWarmCacheKeepsItsUsualMisses(t *testing.T) {
	var h History
	for _, turn := range slices.Repeat(slices.Concat(turns(19, 4, 1), turns(1, 4, 0)), 10) {
		h.Add(noon, []Run{turn})
	}
	want := 1 / (0.5 + 3.0/20)
	if got := turnsPerSecond(&h, 0.95); math.Abs(got-want) > 0.01 {
		t.Errorf("%.2f turns a second, want %.2f", got, want)
	}
}

func TestAHistoryWithoutWarmCachesAppliesToEveryLoad(t *testing.T) {
	var h History
	h.Add(noon, turns(50, 4, 0))
	want, _ := h.Fit(16)
	if got, ok := h.FitCached(16, 1); !ok || got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestRunsKeepTheCachedTokens(t *testing.T) {
	served := serve(slowing, 16, 0.5, 50, true)
	for i := range served {
		served[i].Cached = 64
	}
	if got := Runs(served, 16, 0)[0].Cached; got != 64 {
		t.Errorf("%g cached tokens, want 64", got)
	}
}
