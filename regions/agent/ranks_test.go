package agent

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
)

// rankedServer is a vLLM server with two ranks, and with two names for its model.
type rankedServer struct {
	refuse func(w http.ResponseWriter) // answers a request that names a rank, unless it is nil
	mu     sync.Mutex
	named  []string
}

func (e *rankedServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch r.URL.Path {
	case "/health":
	case engine.ModelsPath:
		fmt.Fprint(w, `{"data":[{"id":"m","owned_by":"vllm","root":"/w"},{"id":"twin","owned_by":"vllm","root":"/w"}]}`)
	case "/metrics":
		fmt.Fprint(w, "vllm:num_requests_running{engine=\"0\",model_name=\"m\"} 0\nvllm:num_requests_running{engine=\"1\",model_name=\"m\"} 0\n")
	case "/v1/completions":
		e.complete(w, r)
	default:
		http.NotFound(w, r)
	}
}

func (e *rankedServer) complete(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	rank := r.Header.Get(engine.RankHeader)
	if strings.Contains(string(body), "client") { // unlike a canary
		e.mu.Lock()
		e.named = append(e.named, rank)
		e.mu.Unlock()
	}
	switch {
	case strings.Contains(string(body), "invalid"):
		http.Error(w, `{"error":{"message":"cannot parse: invalid dp_rank"}}`, http.StatusBadRequest)
	case rank != "" && e.refuse != nil:
		e.refuse(w)
	default:
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprint(w, `data: {"choices":[{"text":"hello","finish_reason":"stop"}]}`+"\n\ndata: [DONE]\n\n")
	}
}

func startOnRanks(t *testing.T, e *rankedServer) *site {
	t.Helper()
	server := httptest.NewServer(e)
	t.Cleanup(server.Close)
	o := standaloneOptions()
	s := startOnServers(t, &o, server)
	rhumbtest.Eventually(t, testTimeout, func() bool { return s.ready() && s.adminPods()[0].Ranks == 2 }, "the ranks are known")
	return s
}

func (s *site) wantRankedAnswer(prompt string, status int) {
	s.t.Helper()
	body := fmt.Sprintf(`{"model":"m","stream":true,"prompt":"client %s"}`, prompt)
	res, text, err := s.do(http.MethodPost, s.url("/v1/completions"), body, engine.RankHeader, "7")
	if err != nil || res.StatusCode != status || strings.Contains(text, "hello") != (status == http.StatusOK) {
		s.t.Fatalf("got %v, %q, %v; want status %d", res, text, err, status)
	}
}

func TestOnlyTheAgentNamesARank(t *testing.T) {
	t.Parallel()
	e := new(rankedServer)
	s := startOnRanks(t, e)
	s.wantRankedAnswer("invalid", http.StatusBadRequest)
	s.wantRankedAnswer("one", http.StatusOK)
	s.wantRankedAnswer("two", http.StatusOK)
	if got := strings.Join(slices.Compact(e.named), ","); got != "0,,0,1" && got != "1,,1,0" {
		t.Errorf("the server was sent the ranks %s; want both in turn, but none when the invalid request is repeated", got)
	}
}

func TestNoRequestFailsIfTheServerRefusesRanks(t *testing.T) {
	t.Parallel()
	for name, refuse := range map[string]func(http.ResponseWriter){
		"with a status": func(w http.ResponseWriter) { http.Error(w, "unknown header", http.StatusForbidden) },
		"as its own error": func(w http.ResponseWriter) {
			http.Error(w, `{"error":{"message":"routed_dp_rank=1 out of range [0, 1)"}}`, http.StatusInternalServerError)
		},
		"in the stream": func(w http.ResponseWriter) {
			w.Header().Set("Content-Type", "text/event-stream")
			fmt.Fprint(w, `data: {"error":{"message":"data_parallel_rank 1 is out of range [0, 1).","code":400}}`+"\n\ndata: [DONE]\n\n")
		},
	} {
		e := &rankedServer{refuse: refuse}
		s := startOnRanks(t, e)
		s.wantRankedAnswer("one", http.StatusOK)
		s.wantRankedAnswer("two", http.StatusOK)
		if pod := s.adminPods()[0]; len(e.named) != 3 || e.named[2] != "" || pod.Ranks != 0 || pod.Failed != 0 {
			t.Errorf("%s: the server was sent the ranks %q, and is listed as %+v", name, e.named, pod)
		}
	}
}

func TestNamesOfOneModelHaveOneEngine(t *testing.T) {
	t.Parallel()
	s := startOnRanks(t, new(rankedServer))
	rhumbtest.Eventually(t, testTimeout, func() bool {
		first, _ := s.signals.Reading(s.pool.Pods()[0].ID, "m")
		second, _ := s.signals.Reading(s.pool.Pods()[0].ID, "twin")
		return first.Facts.Engine == "m" && second.Facts.Engine == "m"
	}, "both names run on the first")
}
