// Package openai simulates Triton's OpenAI frontend, a separate program built on uvicorn and
// FastAPI. Its event streams start before the model runs, finish_reason is always "stop", and a
// model failure aborts a stream without an error message. An unstreamed generation continues
// after its client disconnects.
package openai

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"time"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/executor"
)

// KeepAlive is how long an idle connection stays open (uvicorn's
// timeout_keep_alive as Triton sets it).
const KeepAlive = 5 * time.Second

// maxInput is the largest request body, 64 MiB, as set by
// --http-max-input-size.
const maxInput = 64 << 20

// Handler serves the OpenAI API for one run of a pod.
type Handler struct {
	core              *executor.Server
	started           time.Time
	metrics           func() string
	load              func(model string) *executor.Error
	generationContext func(*http.Request) context.Context // generation outlives the client connection
}

// New returns a handler. Work started by an unstreamed request continues after the client disconnects, until
// lifetime is canceled. metrics returns the body of GET /metrics.
func New(lifetime context.Context, c *executor.Server, metrics func() string) *Handler {
	return &Handler{
		core: c, started: time.Now(), metrics: metrics,
		load:              func(model string) *executor.Error { return c.Load(lifetime, model) },
		generationContext: func(*http.Request) context.Context { return lifetime },
	}
}

var modelRoute = regexp.MustCompile(`^/v1/models/([^/]+)(?:/(load|unload))?$`)

// ServeHTTP routes a request in the same way as FastAPI.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Server", "uvicorn")
	delete(w.Header(), "Date") // unlike libevhtp, uvicorn sends Date
	method, serve := http.MethodGet, func() { reply(w, http.StatusNotFound, detail("Not Found")) }
	post := func(f func(http.ResponseWriter, *http.Request, []byte)) func() {
		method = http.MethodPost
		return func() { h.read(w, r, f) }
	}
	m := modelRoute.FindStringSubmatch(r.URL.Path)
	switch path := r.URL.Path; {
	case path == chatPath, path == "/v1/completions":
		serve = post(h.complete)
	case path == "/v1/embeddings":
		serve = post(h.embed)
	case path == "/v1/models":
		serve = func() { reply(w, http.StatusOK, object{"object": "list", "data": h.models()}) }
	case path == "/health/ready":
		serve = func() { h.ready(w) }
	case path == "/metrics":
		serve = func() { text(w, h.metrics()) }
	case m != nil && m[2] != "":
		method, serve = http.MethodPost, func() { h.control(w, m[1], m[2]) }
	case m != nil:
		serve = func() { h.model(w, m[1]) }
	default:
		method = r.Method
	}
	if r.Method != method {
		w.Header().Set("Allow", method)
		reply(w, http.StatusMethodNotAllowed, detail("Method Not Allowed"))
		return
	}
	serve()
}

// object is a JSON object whose key order does not matter.
type object map[string]any

// detail returns a FastAPI error body.
func detail(text string) object { return object{"detail": text} }

func compact(v any) []byte {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	_ = enc.Encode(v) // v holds only strings and numbers
	return bytes.TrimSuffix(b.Bytes(), []byte("\n"))
}

// reply writes a complete JSON response.
func reply(w http.ResponseWriter, status int, v any) {
	body := compact(v)
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	w.WriteHeader(status)
	_, _ = w.Write(body) // fails only if the client disconnected
}

func text(w http.ResponseWriter, body string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = io.WriteString(w, body)
}

// read reads the body, enforces the size limit and calls next.
func (h *Handler) read(w http.ResponseWriter, r *http.Request, next func(http.ResponseWriter, *http.Request, []byte)) {
	body, err := io.ReadAll(io.LimitReader(r.Body, maxInput+1))
	if err != nil {
		panic(http.ErrAbortHandler) // the client disconnected
	}
	if len(body) > maxInput {
		reply(w, http.StatusRequestEntityTooLarge, detail(fmt.Sprintf("Request body of more than %d bytes exceeds the maximum allowed", maxInput)))
		return
	}
	next(w, r, body)
}

func (h *Handler) ready(w http.ResponseWriter) {
	if !h.core.Ready() {
		reply(w, http.StatusBadRequest, detail("Attached inference engine is not ready for inference requests."))
		return
	}
	w.WriteHeader(http.StatusOK)
}
