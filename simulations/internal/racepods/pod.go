package main

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
)

const (
	modelList = `{"object":"list","data":[{"id":%q,"object":"model","owned_by":%[3]q,"root":%[1]q,"max_model_len":%[2]d}]}`
	// workerHeader selects the worker of a frontend that runs with --router-mode direct.
	workerHeader = "X-Dynamo-Worker-Instance-Id"
)

type config struct {
	Listen      string `json:"listen"`
	Model       string `json:"model"`
	FrontendURL string `json:"frontend_url"`
	WorkerID    string `json:"worker_id"`
	MetricsURL  string `json:"metrics_url"`
	Blocks      int    `json:"blocks"`
	BlockSize   int    `json:"block_size"`
	Context     int    `json:"context"`
	Owner       string `json:"owner"` // the engine that the list of models names
}

// A pod gives one worker an address and vLLM's routes. It schedules and caches nothing itself.
type pod struct {
	config
	client    *http.Client
	rank      int
	open      atomic.Int64 // requests, if it is one of several ranks
	generated atomic.Int64
	gauges    gaugeCache

	queried, hit atomic.Int64 // tokens of prompts, in all and from the cache
}

func (p *pod) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	var err error
	switch r.URL.Path {
	case "/health":
	case "/version":
		fmt.Fprint(w, `{"version":"0.35.0"}`)
	case "/v1/models":
		fmt.Fprintf(w, modelList, p.Model, p.Context, cmp.Or(p.Owner, "vllm"))
	case "/metrics":
		err = p.serveMetrics(w, r)
	case "/tokenize":
		p.tokenize(w, r, "tokens")
	case "/v1/chat/completions/render":
		p.tokenize(w, r, "token_ids")
	case "/v1/chat/completions", "/v1/completions":
		err = p.generate(w, r)
	default:
		http.Error(w, `{"detail":"Not Found"}`, http.StatusNotFound)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
}

// generate passes a request to the worker. It returns an error only before the response has begun.
func (p *pod) generate(w http.ResponseWriter, r *http.Request) error {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(r.Context(), http.MethodPost, p.FrontendURL+r.URL.Path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set(workerHeader, p.WorkerID)
	response, err := p.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	w.Header().Set("Content-Type", response.Header.Get("Content-Type"))
	w.WriteHeader(response.StatusCode)
	p.relay(w, response.Body)
	return nil
}

// relay copies a stream without delay, and counts its tokens.
func (p *pod) relay(w http.ResponseWriter, stream io.Reader) {
	controller := http.NewResponseController(w)
	lines := bufio.NewReader(stream)
	for lines.Buffered() > 0 || controller.Flush() == nil {
		line, err := lines.ReadBytes('\n')
		p.count(line)
		_, _ = w.Write(line) // the next flush reports a failure
		if err != nil {
			return
		}
	}
}

// count adds a line of a response to the counters. vLLM counts a prompt when it starts, but a worker tells its hits only
// in the usage at the end.
func (p *pod) count(line []byte) {
	p.generated.Add(int64(bytes.Count(line, []byte(`"content"`))))
	var event struct {
		Usage struct {
			Prompt  int64 `json:"prompt_tokens"`
			Details struct {
				Cached int64 `json:"cached_tokens"`
			} `json:"prompt_tokens_details"`
		}
	}
	if bytes.Contains(line, []byte(`"prompt_tokens"`)) && json.Unmarshal(bytes.TrimPrefix(line, []byte("data:")), &event) == nil {
		p.queried.Add(event.Usage.Prompt)
		p.hit.Add(event.Usage.Details.Cached)
	}
}
