package proxy_test

import (
	"math"
	"net/http"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
)

// TestCachedTokensReachThePool sends a prompt twice. The second response tells the pool how much of it the cache has lost.
func TestCachedTokensReachThePool(t *testing.T) {
	const counts = `{"choices":[],"usage":{"prompt_tokens":9,"completion_tokens":1,"prompt_tokens_details":{"cached_tokens":5}}}`
	for name, c := range map[string]struct {
		request, response string
		missed            float64
	}{
		"not streamed": {unaryRequest, counts, 4.0 / 9},
		"streamed":     {streamRequest, eventsOf(tokenChunk, finishChunk, counts, "[DONE]"), 4.0 / 9},
		"no counts":    {streamRequest, eventsOf(tokenChunk, finishChunk, "[DONE]"), 0},
	} {
		t.Run(name, func(t *testing.T) {
			var sent atomic.Int32
			at := startPod(t, func(w http.ResponseWriter, r *http.Request) {
				respondWith([]string{counts, c.response}[sent.Add(1)-1])(w, r)
			})
			g := newRig(t, nil)
			p := g.pool
			setOnlyPod(p, core.Pod{OpenAI: netip.MustParseAddrPort(at)})
			for _, request := range []string{unaryRequest, c.request} {
				if _, _, err := g.post("/v1/completions", request, "Test-Cache-Aware", "yes"); err != nil {
					t.Fatal(err)
				}
				g.waitForRelease()
			}
			const reports = 5 // the mean includes four assumed hits
			got := p.CachedPrefix(time.Now(), core.Query{Request: core.Request{Model: llama}}).Evicted * reports / float64(prefix.Bytes(1))
			if math.Abs(got-c.missed) > 0.02 {
				t.Errorf("the pool takes %.2f of the prompt for evicted, want %.2f", got, c.missed)
			}
		})
	}
}
