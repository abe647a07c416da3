package proxy_test

import "testing"

func TestCachedTokensReachThePool(t *testing.T) {
	const counts = `{"choices":[],"usage":{"prompt_tokens":9,"completion_tokens":1,"prompt_tokens_details":{"cached_tokens":5}}}`
	for name, c := range map[string]struct {
		request, response string
		prompt, cached    int
	}{
		"not streamed": {unaryRequest, counts, 9, 5},
		"streamed":     {streamRequest, eventsOf(tokenChunk, finishChunk, counts, "[DONE]"), 9, 5},
		"no counts":    {streamRequest, eventsOf(tokenChunk, finishChunk, "[DONE]"), 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			g := newRig(t, nil, startPod(t, respondWith(c.response)))
			if _, _, err := g.post("/v1/completions", c.request, "Test-Cache-Aware", "yes"); err != nil {
				t.Fatal(err)
			}
			g.waitForRelease()
			g.mu.Lock()
			defer g.mu.Unlock()
			if len(g.outcomes) != 1 || g.outcomes[0].PromptTokens != c.prompt || g.outcomes[0].CachedTokens != c.cached {
				t.Errorf("got outcomes %+v, want one with %d of %d tokens cached", g.outcomes, c.cached, c.prompt)
			}
		})
	}
}
