package proxy_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
)

func TestUnreportedCachedTokensAreEstimated(t *testing.T) {
	const counts = `{"choices":[],"usage":{"prompt_tokens":1000,"completion_tokens":1}}`
	responses := map[bool]string{false: counts, true: eventsOf(tokenChunk, finishChunk, counts, "[DONE]")}
	for _, c := range []struct{ streams, spills, isOff bool }{{}, {streams: true}, {spills: true}, {streams: true, spills: true}, {isOff: true}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			server := newRecordingRig(t, engine.VLLM, nil, startPod(t, respondWith(responses[c.streams])))
			server.pool.SetFacts(time.Now(), "a", llama, core.Facts{At: time.Now(), CacheBlock: 64, CacheOff: c.isOff})
			server.pool.AddModel(llama, balance.LeastConnections{})
			origin := server
			if c.spills {
				origin = newRecordingRig(t, "", withSpiller(&fakeSpiller{urls: []string{server.url}, knows: true}))
			}
			request := fmt.Sprintf(`{"model":"llama","stream":%t,"prompt":%q}`, c.streams, strings.Repeat("word", 1000))
			for i := range 2 {
				res, body, err := origin.post("/v1/completions", request, "Rhumb-Cached", "ask")
				if err != nil || strings.Contains(body, "cached") || res.Header["Rhumb-Cached"] != nil {
					t.Fatalf("the client got %v and %q: %v", res, body, err)
				}
				want := usage.Tokens{Input: 1000, Output: 1}
				if i > 0 && !c.isOff {
					want.Cached = 960
					want.CachedEstimated = true
				}
				origin.want(usage.Served, want)
			}
		})
	}
}
