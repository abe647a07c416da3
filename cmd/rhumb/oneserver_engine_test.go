package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery"
)

// ranHeader is where an unlikePod names the model that it has run.
const ranHeader = "X-Ran"

// unlikePod is an inference server that behaves as its engine does about names, versions and contexts.
type unlikePod struct {
	engine  string // as in owned_by, or "triton"
	region  int
	port    uint16
	model   string
	adapter string // without the base model; may be empty
	version string
	context int
	delay   time.Duration // added to each request of a client

	unloaded, gone atomic.Bool
	stored         sync.Map // IDs of responses
}

func (p *unlikePod) String() string {
	return fmt.Sprintf("region %d: %s %v, version %s, context %d", p.region, p.engine, p.names(), p.version, p.context)
}

// names returns the names that select the pod's model and adapter.
func (p *unlikePod) names() []string {
	switch {
	case p.adapter == "":
		return []string{p.model}
	case p.engine == "sglang":
		return []string{p.model, p.model + ":" + p.adapter}
	default:
		return []string{p.model, p.adapter}
	}
}

// runs returns the model that the engine runs for a name, or "".
func (p *unlikePod) runs(name string) string {
	switch {
	case p.unloaded.Load():
		return ""
	case slices.Contains(p.names(), name):
		return name
	case p.engine == "sglang", p.engine == "library" && name+":latest" == p.model:
		return p.model
	default:
		return ""
	}
}

type jsonObject = map[string]any

func (p *unlikePod) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	respond := p.respondAsOpenAI
	if p.engine == "triton" {
		respond = p.respondAsTriton
	}
	body, _ := io.ReadAll(r.Body)
	status, ran, content := respond(r, body)
	if takes, err := time.ParseDuration(r.Header.Get("X-Takes")); err == nil {
		<-time.After(takes + p.delay)
	}
	w.Header().Set(ranHeader, ran)
	text, _ := json.Marshal(content)
	if status == http.StatusOK && bytes.Contains(body, []byte(`"stream":true`)) {
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprintf(w, "data: %s\n\ndata: [DONE]\n\n", text)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = w.Write(text)
}

// loaded returns the entries of a list, unless the model has been taken off the server.
func (p *unlikePod) loaded(entries ...jsonObject) []jsonObject {
	if p.unloaded.Load() {
		return []jsonObject{}
	}
	return entries
}

func (p *unlikePod) respondAsTriton(r *http.Request, _ []byte) (status int, ran string, content any) {
	switch r.URL.Path {
	case "/v2", "/v2/health/live", "/v2/health/ready":
		return http.StatusOK, "", jsonObject{"name": "triton"}
	case "/v2/repository/index":
		return http.StatusOK, "", p.loaded(jsonObject{"name": p.model, "version": p.version, "state": "READY"})
	}
	verb := strings.TrimPrefix(strings.TrimPrefix(r.URL.Path, "/v2/models/"+p.model), "/versions/"+p.version)
	if p.unloaded.Load() || !slices.Contains([]string{"", "/ready", "/config", "/infer"}, verb) {
		return http.StatusNotFound, "", jsonObject{"error": "Request for unknown model"}
	}
	return http.StatusOK, p.model, jsonObject{"name": p.model, "versions": []string{p.version}, "backend": "python"}
}

func (p *unlikePod) respondAsOpenAI(r *http.Request, body []byte) (status int, ran string, content any) {
	_, isStored := p.stored.Load(strings.TrimPrefix(r.URL.Path, "/v1/responses/"))
	switch at := r.URL.Path; {
	case strings.HasPrefix(at, "/api/") && p.engine != "library":
	case at == "/health", at == "/ready", at == "/api/version":
		return http.StatusOK, "", jsonObject{"version": "0." + p.version + ".0"}
	case at == "/api/tags", at == "/api/ps":
		return http.StatusOK, "", jsonObject{"models": p.loaded(jsonObject{"name": p.model, "model": p.model, "size": len(p.model)})}
	case at == "/v1/models":
		entries := []jsonObject{{"id": p.model, "owned_by": p.engine, "max_model_len": p.context}}
		if p.adapter != "" {
			entries = append(entries, jsonObject{"id": p.adapter, "owned_by": p.engine, "parent": p.model})
		}
		return http.StatusOK, "", jsonObject{"object": "list", "data": p.loaded(entries...)}
	case isStored:
		return http.StatusOK, p.model, jsonObject{"status": "completed"}
	case r.Method == http.MethodPost:
		return p.generate(r, body)
	}
	return http.StatusNotFound, "", jsonObject{"error": "no such path"}
}

func (p *unlikePod) generate(r *http.Request, body []byte) (status int, ran string, content any) {
	var request struct{ Model, Prompt string }
	_ = json.Unmarshal(body, &request)
	switch ran = p.runs(request.Model); {
	case ran == "":
		return http.StatusNotFound, "", jsonObject{"error": jsonObject{"message": "The model does not exist."}}
	case p.context > 0 && len(request.Prompt)/4 > p.context:
		return http.StatusBadRequest, "", jsonObject{"error": jsonObject{"message": "This model's maximum context length is exceeded."}}
	}
	id := "resp_" + r.Header.Get(usage.IDHeader)
	p.stored.Store(id, true)
	return http.StatusOK, ran, jsonObject{
		"id": id, "choices": []jsonObject{{"text": "Paris", "finish_reason": "stop"}},
		"usage": jsonObject{"prompt_tokens": 7, "completion_tokens": 3},
		"done":  true, "prompt_eval_count": 7, "eval_count": 3,
	}
}

// unlikePodSlots is how many requests an unlikePod takes.
const unlikePodSlots = 2

// unlikePods is the discovery source of one gateway.
type unlikePods []*unlikePod

func (unlikePods) Report(*slog.Logger, *discovery.Metrics) {}
func (unlikePods) LetSleep()                               {}
func (unlikePods) LeftOut() map[core.PodID]string          { return nil }

func (all unlikePods) Run(ctx context.Context, emit func([]core.Pod)) error {
	emitted := -1
	for range wakeup.Every(ctx, time.Second/2) {
		var found []core.Pod
		for _, p := range all {
			if !p.gone.Load() {
				at := netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), p.port)
				models := []core.PodModel{{Name: core.AnyModel, Slots: unlikePodSlots}}
				found = append(found, core.Pod{ID: core.PodID(fmt.Sprint("pod-", p.port)), HTTP: at, Models: models})
			}
		}
		if len(found) != emitted {
			emitted = len(found)
			emit(found)
		}
	}
	return nil
}
