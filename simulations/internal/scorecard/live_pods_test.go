package scorecard

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
)

// newLive serves the pods of a workload over HTTP.
func newLive(t *testing.T, w Workload) *live {
	l := &live{run: newRun(w), keys: map[bool]string{}}
	l.proxies = []proxy{l.send}
	for _, p := range l.pods {
		server := &http.Server{Handler: livePod{l, p}}
		t.Cleanup(func() { _ = server.Close() })
		for _, addrs := range []*[]string{&l.podAddrs, &l.metricsAddrs} {
			listener := listen(t)
			go func() { _ = server.Serve(listener) }()
			*addrs = append(*addrs, listener.Addr().String())
		}
	}
	l.front = freeAddr(t)
	return l
}

type livePod struct {
	*live
	pod *pod
}

func (p livePod) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	w.Header().Set("Content-Type", "application/json")
	if strings.HasSuffix(r.URL.Path, "/completions") || strings.HasSuffix(r.URL.Path, "/infer") {
		p.generate(w, r)
		return
	}
	var page any
	p.do(func() { page = p.pages()[strings.Replace(r.URL.Path, "/versions/1", "", 1)] })
	switch page := page.(type) {
	case nil:
		http.NotFound(w, r)
	case string:
		fmt.Fprint(w, page)
	default:
		_ = json.NewEncoder(w).Encode(page)
	}
}

// pages returns what the pod tells about itself, by path.
func (p livePod) pages() object {
	owners := map[string]string{"ollama": "library", "llama.cpp": "llamacpp", "vllm": "vllm", "sglang": "sglang", "openai": "other"}
	var list []object
	for _, name := range modelNames[:p.Models] {
		list = append(list, object{"id": name, "name": name, "owned_by": owners[p.engineName()], "version": "1", "state": "READY"})
	}
	pages := object{"/health": "", "/ready": "", "/v1/models": object{"object": "list", "data": list}}
	switch f := p.facts(p.pod, modelName(0)); p.engineName() {
	case "triton":
		return p.tritonPages(list)
	case "ollama":
		pages["/api/version"] = object{"version": "0.24.0"}
		pages["/api/ps"] = object{"models": []object{list[slices.Index(modelNames, p.pod.Loaded())]}}
	case "llama.cpp":
		pages["/props"] = object{"total_slots": f.Slots}
	case "vllm":
		pages["/metrics"] = fmt.Sprintf(
			"vllm:num_requests_running %d\nvllm:num_requests_waiting %d\nvllm:kv_cache_usage_perc %g\nvllm:generation_tokens_total %d\n",
			f.Active, f.Waiting, float64(f.KV)/1000, f.Generated)
	}
	return pages
}

func (p livePod) tritonPages(index []object) object {
	pages := object{"/health": "", "/v2": object{"name": "triton"}, "/v2/health/live": "", "/v2/health/ready": "", "/v2/repository/index": index}
	config := object{"instance_group": []object{{"count": p.pod.slots}}}
	if p.Engine == Batches {
		config = object{"instance_group": []object{{"count": 1}}, "max_batch_size": p.pod.slots, "dynamic_batching": object{}}
	}
	var metrics strings.Builder
	for _, name := range modelNames[:p.Models] {
		path := "/v2/models/" + string(name)
		pages[path] = object{"name": name, "versions": []string{"1"}}
		pages[path+"/ready"] = ""
		pages[path+"/config"] = config
		fmt.Fprintf(&metrics, "nv_inference_pending_request_count{model=%q,version=\"1\"} %d\n", name, p.pod.WaitingFor(name))
	}
	if p.Tells == TellsGauges {
		pages["/metrics"] = metrics.String()
	}
	return pages
}

func (p livePod) generate(w http.ResponseWriter, r *http.Request) {
	c := call{prompt: 2, tokens: 1} // a canary has no header
	_, _ = fmt.Sscan(r.Header.Get(callHeader), &c.model, &c.prompt, &c.tokens, &c.streamed, &c.conversation, &c.history, &c.document, &c.shared)
	isLast := make(chan bool, c.tokens+1)
	s := c.sequence(func() { isLast <- true })
	if c.streamed {
		s.Output = func() { isLast <- false }
	}
	p.do(func() { p.pod.Server.Add(s) })
	defer p.do(func() { p.pod.Drop(s) })
	const (
		event = `data: {"choices":[{"index":0,"delta":{"content":"~"},"finish_reason":%s}]}` + "\n\n"
		whole = `{"choices":[{"index":0,"message":{"content":%q},"finish_reason":"stop"}]}`
	)
	for {
		select {
		case <-r.Context().Done():
			return
		case last := <-isLast:
			if !c.streamed {
				fmt.Fprintf(w, whole, strings.Repeat("   ~", c.tokens))
				return
			}
			w.Header().Set("Content-Type", "text/event-stream")
			if last {
				fmt.Fprintf(w, event+"data: [DONE]\n\n", `"stop"`)
				return
			}
			fmt.Fprintf(w, event, "null")
			w.(http.Flusher).Flush()
		}
	}
}
