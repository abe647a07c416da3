package scorecard

import (
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
)

// overflowingDocuments returns questions on documents that would fill the caches of four pods one and a half times.
func overflowingDocuments(t *testing.T, cacheTokens int) Mixture {
	pods := gpuPods(4, gpu.DenseH100s, cacheTokens)
	pods.Gateways = 2
	const perCache = 8
	documents := Traffic{
		Name: documentUser, Streamed: true, Texts: 4 * perCache * 3 / 2, Shared: cacheTokens / perCache, First: 100, Answer: 20,
		PerSecond: 560_000 / float64(cacheTokens),
	}
	return mix(t, pods, documents)
}

// overSeeds returns the p99 time to first token and the mean duration of three seeds' calls.
func (m Mixture) overSeeds(policy Policy) (p99, mean time.Duration) {
	var firsts []time.Duration
	for m.Seed = range uint64(3) {
		for _, o := range m.afterRamp(policy).outcomes {
			firsts = append(firsts, o.first)
			mean += o.took
		}
	}
	slices.Sort(firsts)
	return firsts[len(firsts)*99/100], mean / time.Duration(len(firsts))
}

// A rule that takes all the text that it has sent as cached makes requests wait for pods that must read them again anyway.
func TestNoRequestWaitsForAPodThatHasEvictedItsText(t *testing.T) {
	for _, cacheTokens := range []int{40_000, 320_000} {
		m := overflowingDocuments(t, cacheTokens)
		ours, _ := m.overSeeds(Untuned)
		theirs, _ := m.overSeeds(LLMDRule)
		if ours > theirs/2 {
			t.Errorf("caches of %d tokens: the p99 time to first token is %v, and %v with %s", cacheTokens, ours, theirs, LLMDRule)
		}
	}
}

// A few documents are read again before the first hits beyond the reported size show that it is wrong.
func TestGatewayLearnsThatAPodKeepsMoreThanItReports(t *testing.T) {
	m := overflowingDocuments(t, 320_000)
	m.Offloads = true
	m.Ramp = 200 * time.Second
	for _, m.Cache = range []Cache{CacheReported, CacheUnreported} {
		_, ours := m.overSeeds(Untuned)
		_, theirs := m.overSeeds(LLMDRule)
		if ours.Seconds() > maxRatio*theirs.Seconds() {
			t.Errorf("cache %v: a call takes %v, and %v with %s", m.Cache, ours, theirs, LLMDRule)
		}
	}
}
