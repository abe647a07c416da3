package agent

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// cachingEngine has had a million misses in the past, and has 80 hits of 100 between two scrapes. Its responses
// report 30 hits of 50.
func cachingEngine(t *testing.T, owner string) *httptest.Server {
	const metrics = `vllm:num_requests_running{model_name="m"} 1
vllm:num_requests_waiting{model_name="m"} 0
vllm:cache_config_info{kv_cache_size_tokens="50000"} 1
vllm:prefix_cache_queries_total{model_name="m"} %d
vllm:prefix_cache_hits_total{model_name="m"} %d
`
	var scrapes atomic.Int64
	pod := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch r.URL.Path {
		case "/health":
		case "/v1/models":
			fmt.Fprintf(w, `{"data":[{"id":"m","owned_by":%q}]}`, owner)
		case "/metrics":
			n := scrapes.Add(1)
			fmt.Fprintf(w, metrics, 1_000_000+100*n, 80*n)
		case "/v1/completions":
			fmt.Fprint(w, `{"usage":{"prompt_tokens":50,"completion_tokens":1,"prompt_tokens_details":{"cached_tokens":30}}}`)
		default:
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(pod.Close)
	return pod
}

func TestStatusHasCacheHits(t *testing.T) {
	t.Parallel()
	for owner, wantPercent := range map[string]uint64{"vllm": 80, "unknown": 60} {
		o := standaloneOptions()
		s := startOnServers(t, &o, cachingEngine(t, owner))
		rhumbtest.Eventually(t, testTimeout, s.ready, "the pod is ready")
		if _, _, err := s.do(http.MethodPost, s.url("/v1/completions"), `{"model":"m","prompt":"hi"}`); err != nil {
			t.Fatal(err)
		}
		rhumbtest.Eventually(t, testTimeout, func() bool {
			models := s.Status().Models
			return len(models) == 1 && models[0].CacheHits > 0 && 100*models[0].CacheHits == wantPercent*models[0].CacheQueries
		}, "the status has the engine's hit rate")
	}
}
