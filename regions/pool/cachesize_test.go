package pool_test

import (
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// converse has each of n conversations of 50,000 tokens take two turns, and returns the statuses soon after.
func converse(t *testing.T, p *pool.Pool, n uint64, models ...regions.ModelName) []regions.ModelStatus {
	t.Helper()
	for second := range 2 {
		now := at(time.Duration(second) * time.Second)
		for _, model := range models {
			for id := range n {
				req := conversation(id, 90+second)
				req.Model = model
				l, _ := startOnRank(t, p, now, req)
				l.Done(now, regions.Outcome{End: regions.EndServed, TTFT: time.Second, Took: time.Second, PromptTokens: 50_000})
			}
		}
	}
	p.Models(at(2*time.Second), nil)
	return p.Models(at(3*time.Second), nil)
}

func TestConversationsCountWhateverIsKnownOfTheCache(t *testing.T) {
	for name, c := range map[string]struct {
		facts                  regions.Facts
		stated                 int64
		size, proven, contexts uint64
		isUnproven             bool
	}{
		"no size":         {regions.Facts{}, 0, 0, 0, 200_000, true},
		"a reported size": {regions.Facts{CacheTokens: 1_000_000}, 0, 1_000_000, 100_000, 200_000, true},
		"a stated size":   {regions.Facts{CacheTokens: 1_000_000}, 300_000, 300_000, 300_000, 200_000, false},
		"no cache":        {regions.Facts{CacheOff: true}, 0, 0, 0, 0, false},
	} {
		o := pool.DefaultOptions()
		o.Prefixes = new(prefix.Index)
		o.CacheTokens = func(regions.ModelName) int64 { return c.stated }
		p := readyWith(o, "a=llama:64")
		c.facts.At = epoch
		p.Learn(epoch, "a", "llama", c.facts)
		got := converse(t, p, 4, "llama")[0]
		if got.CacheTokens != c.size || got.ProvenCache != c.proven || got.ContextTokens != c.contexts || got.CacheUnproven != c.isUnproven {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}

func TestNamesOfOneModelShareItsCache(t *testing.T) {
	p := caching("a=big,llama")
	for _, name := range []regions.ModelName{"big", "llama"} {
		p.Learn(epoch, "a", name, regions.Facts{At: epoch, Engine: "llama", CacheTokens: 500_000})
	}
	for _, got := range converse(t, p, 8, "big", "llama") {
		if got.ContextTokens != 400_000 || got.CacheTokens != 250_000 {
			t.Errorf("%s needs %d of %d tokens, want 400,000 of half the cache", got.Name, got.ContextTokens, got.CacheTokens)
		}
	}
}

func TestMeasuredCacheOutlastsTheAgentAndItsPods(t *testing.T) {
	const cache = `{"model":"llama","reported":8000000,"proven":900000,"limit":1000000}`
	p, err := restored([]byte(`{"version":1,"proofs":[],"caches":[`+cache+`]}`), "a")
	p.Learn(epoch, "a", "llama", regions.Facts{At: epoch, CacheTokens: 8_010_000})
	if got := p.Models(at(time.Second), nil)[0]; err != nil || got.CacheTokens != 1_000_000 || got.ProvenCache != 900_000 {
		t.Errorf("got %+v, %v", got, err)
	}
	if saved := string(p.Proofs()); !strings.Contains(saved, cache) {
		t.Errorf("the file has %s", saved)
	}
	if _, err := restored([]byte(`{"version":1,"caches":[{"model":"llama","proven":-1}]}`), "a"); err == nil {
		t.Error("a negative size was accepted")
	}
}
