package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func post(p *pod, path, body string) string {
	response := httptest.NewRecorder()
	p.ServeHTTP(response, httptest.NewRequest(http.MethodPost, path, strings.NewReader(body)))
	return response.Body.String()
}

func TestPodShowsItsWorker(t *testing.T) {
	const usage = "\n\n" + `data: {"usage":{"prompt_tokens":50,"prompt_tokens_details":{"cached_tokens":32}}}`
	dynamo := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/metrics" {
			fmt.Fprint(w, "# HELP\nvllm:num_requests_running{worker_id=\"7\"} 3\n")
			return
		}
		fmt.Fprintf(w, `{"content":%q}`+usage, r.Header.Get(workerHeader))
	}))
	defer dynamo.Close()
	p := &pod{
		config: config{Model: "m", FrontendURL: dynamo.URL, MetricsURL: dynamo.URL + "/metrics", WorkerID: "7"},
		client: dynamo.Client(),
	}
	if got := post(p, "/v1/chat/completions", "{}"); got != `{"content":"7"}`+usage {
		t.Errorf("got %s, want the response of worker 7", got)
	}
	page := post(p, "/metrics", "")
	for _, want := range []string{
		`vllm:num_requests_running{engine="0",model_name="m"} 3`,
		`vllm:num_requests_waiting{engine="0",model_name="m"} 0`,
		`vllm:generation_tokens_total{engine="0",model_name="m"} 1`,
		`vllm:prefix_cache_queries_total{engine="0",model_name="m"} 50`,
		`vllm:prefix_cache_hits_total{engine="0",model_name="m"} 32`,
	} {
		if !strings.Contains(page, want) {
			t.Errorf("the metrics lack %s:\n%s", want, page)
		}
	}
}

func TestSharedWordsHaveSharedTokens(t *testing.T) {
	tokens := func(text string) []int {
		var response struct{ Tokens []int }
		body := post(new(pod), "/tokenize", `{"messages":[{"role":"user","content":"`+text+`"}]}`)
		if err := json.Unmarshal([]byte(body), &response); err != nil {
			t.Fatal(err)
		}
		return response.Tokens
	}
	first := tokens("aaa bbb")
	second := tokens("aaa ccc")
	if len(first) != 3 || !slices.Equal(first[:2], second[:2]) || first[2] == second[2] {
		t.Errorf("got %v and %v, want three tokens of which only the last differs", first, second)
	}
}
