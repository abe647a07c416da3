package pool_test

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

func TestCachedTokensFollowTheIndexAndTheCounters(t *testing.T) {
	p := caching("a=llama:8")
	all := pods("a=llama:8")
	all[0].OpenAI = all[0].HTTP
	p.SetPods(at(0), all)
	p.SetState(at(0), "a", "llama", regions.PodReady)
	req := conversation(1, 32)
	req.Frontend = regions.OpenAI
	var queries uint64
	// The engine finds nothing, so the one estimate is not repeated.
	for i, want := range []int64{0, 992, 0, 0} {
		now := at(time.Duration(i+1) * time.Second)
		p.Learn(now, "a", "llama", regions.Facts{At: now, CacheBlock: 16, CacheQueries: queries})
		l, _ := p.Claim(now, req)
		if got := l.CachedTokens().Tokens(1000); got != want {
			t.Errorf("request %d: %d cached tokens, want %d", i, got, want)
		}
		l.Done(now, regions.Outcome{End: regions.EndServed, PromptTokens: 1000})
		queries += 1000
	}
}
