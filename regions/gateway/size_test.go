package gateway_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

func postOf(path, fields string) *http.Request {
	return httptest.NewRequest(http.MethodPost, path, strings.NewReader(`{"model":"llama",`+fields+`}`))
}

// TestBurstIsBoundedByItsMaximum counts the copies of a request that run at once under a limit of 10,000 tokens.
func TestBurstIsBoundedByItsMaximum(t *testing.T) {
	const burst = 30
	text := `"` + strings.Repeat("ab c", 6000) + `"`
	for _, c := range []struct {
		path, fields string
		want         int
	}{
		{"/v1/chat/completions", `"max_tokens":8000`, 2},
		{"/v1/chat/completions", `"max_tokens":50000`, 1},
		{"/v1/chat/completions", `"max_tokens":5`, burst},
		{"/v1/chat/completions", `"max_tokens":5,"max_completion_tokens":"8e3"`, 2},
		{"/v1/chat/completions", `"max_tokens":990,"n":5`, 4},
		{"/v1/chat/completions", `"max_tokens":5,"tools":[` + text + `]`, 2},
		{"/v1/chat/completions", `"max_tokens":5,"messages":"data:image/png;base64,` + strings.Repeat("A", 1<<20) + `"`, 10},
		{"/v1/chat/completions", `"max_tokens":5,"messages":"` + strings.Repeat("A", 1<<20) + `"`, 1},
		{"/v1/chat/completions", `"max_completion_tokens":5`, burst},
		{"/v1/chat/completions", `"n_predict":5`, 4},
		{"/v1/completions", `"max_completion_tokens":5`, 4},
		{"/v1/completions", `"max_tokens":490,"best_of":" 1_0 "`, 4},
		{"/tokenize", `"prompt":` + text, 2},
		{"/v1/chat/completions", `"parameters":{"max_tokens":5},"max_output_tokens":5`, 4},
		{"/v1/completions", `"max_tokens":5,"n_predict":-1`, 4},
		{"/v1/completions", `"max_tokens":2000,"prompt":["a",[1,2],"c"]`, 3},
		{"/v1/responses", `"max_output_tokens":8000`, 2},
		{"/v1/embeddings", `"input":"a"`, burst},
		{"/v2/models/llama/generate", `"parameters":{"max_tokens":8000}`, 2},
		{"/v2/models/llama/generate", `"sampling_parameters":"{\"max_tokens\":8000}"`, 2},
		{"/v2/models/llama/infer", `"inputs":[` + text + `]`, burst},
	} {
		g, running := newLimitedGateway(t, quota.Limits{TokensPerMinute: 10_000}), 0
		g.pod = func(http.ResponseWriter, *http.Request) {
			if running++; running < burst {
				g.send(postOf(c.path, c.fields))
			}
		}
		if g.send(postOf(c.path, c.fields)); running != c.want {
			t.Errorf("%s %.70s: %d ran at once, want %d", c.path, c.fields, running, c.want)
		}
	}
}

func TestLongRequestCountsWhileItsOutputIsRecent(t *testing.T) {
	g := newLimitedGateway(t, quota.Limits{TokensPerMinute: 1000})
	g.pod = func(_ http.ResponseWriter, r *http.Request) {
		g.now = g.now.Add(100 * time.Second)
		meter.FromContext(r.Context()).Tokens = usage.Tokens{Output: 8000}
	}
	expectResponse(t, g.chat(), 200)
	// The last 10 s of the request have 800 tokens.
	expectResponse(t, g.chat(), 429, "Retry-After", "45")
}
