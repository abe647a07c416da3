package tritontest

import (
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/executor"
)

// These patterns match Triton's routes. Each must match the whole path as it
// was sent, undecoded and without a trailing slash.
var (
	modelRoute   = regexp.MustCompile(`^/v2/models/([^/]+)(?:/versions/([0-9]+))?(?:/(infer|generate|generate_stream|ready|config|stats|trace/setting))?$`)
	healthRoute  = regexp.MustCompile(`^/v2/health/(live|ready)$`)
	controlRoute = regexp.MustCompile(`^/v2/repository(?:/([^/]+))?/(index|models/([^/]+)/(load|unload))$`)
	memoryRoute  = regexp.MustCompile(`^/v2/(system|cuda)sharedmemory(?:/region/([^/]+))?/(status|register|unregister)$`)
)

const (
	plainType = "text/plain" // libevhtp's default Content-Type
	jsonType  = "application/json"
)

// Triton's default trace and log settings.
const (
	traceSettings = `{"trace_level":["OFF"],"trace_rate":"1000","trace_count":"-1","log_frequency":"0","trace_file":"","trace_mode":"triton"}`
	logSettings   = `{"log_file":"","log_info":true,"log_warning":true,"log_error":true,"log_verbose_level":0,"log_format":"default"}`
)

// serveAPI routes a request in the same way as Triton's HTTP endpoint.
func (p *process) serveAPI(w http.ResponseWriter, r *http.Request) {
	path := rawPath(r)
	switch path {
	case "/v2/models/stats":
		p.serveStats(w, r, "", "")
		return
	case "/v2/logging":
		p.serveSettings(w, r, logSettings)
		return
	case "/v2/trace/setting":
		p.serveSettings(w, r, traceSettings)
		return
	case "/v2":
		p.serveGet(w, r, jsonType, func() (string, *executor.Error) { return serverMetadata(), nil })
		return
	}
	if m := modelRoute.FindStringSubmatch(path); m != nil && p.serveModel(w, r, m[1], m[2], m[3]) {
		return
	}
	if m := healthRoute.FindStringSubmatch(path); m != nil {
		p.serveHealth(w, r, m[1])
		return
	}
	if m := controlRoute.FindStringSubmatch(path); m != nil {
		p.serveRepository(w, r, m[1], m[3], m[4])
		return
	}
	if m := memoryRoute.FindStringSubmatch(path); m != nil {
		serveMemory(w, r, m[1], m[2], m[3])
		return
	}
	reply(w, http.StatusNotFound, plainType, errorJSON("Not Found"))
}

// rawPath returns the undecoded path from the request line.
func rawPath(r *http.Request) string {
	if !strings.HasPrefix(r.RequestURI, "/") {
		return r.URL.EscapedPath()
	}
	path, _, _ := strings.Cut(r.RequestURI, "?")
	return path
}

// serveModel serves a per-model endpoint. It returns false if the route does not exist.
func (p *process) serveModel(w http.ResponseWriter, r *http.Request, name, version, verb string) bool {
	switch verb {
	case "ready":
		p.serveGet(w, r, plainType, func() (string, *executor.Error) { return "", p.core.ModelReady(name, version) })
	case "infer":
		p.serveInfer(w, r, name, version)
	case "generate":
		p.serveGenerate(w, r, name, version, false)
	case "generate_stream":
		p.serveGenerate(w, r, name, version, true)
	case "config":
		p.serveGet(w, r, jsonType, func() (string, *executor.Error) { return p.config(name, version) })
	case "stats":
		p.serveStats(w, r, name, version)
	case "trace/setting":
		if version != "" {
			return false
		}
		if _, err := p.core.Lookup(name, ""); err != nil && allowed(w, r, jsonType, http.MethodGet, http.MethodPost) {
			replyError(w, jsonType, executor.Invalid("Request for unknown model : %s", name))
		} else if err == nil {
			p.serveSettings(w, r, traceSettings)
		}
	default:
		p.serveGet(w, r, jsonType, func() (string, *executor.Error) {
			if err := p.core.Serving(); err != nil {
				return "", err
			}
			return p.metadata(name, version)
		})
	}
	return true
}

// serveGet serves a GET endpoint that uses the same content type for results and errors.
func (p *process) serveGet(w http.ResponseWriter, r *http.Request, contentType string, body func() (string, *executor.Error)) {
	if !allowed(w, r, contentType, http.MethodGet) {
		return
	}
	text, err := body()
	if err != nil {
		replyError(w, contentType, err)
		return
	}
	reply(w, http.StatusOK, contentType, text)
}

// serveHealth responds with an empty body and status 200, or 400 if the server is not ready.
// Only an exiting core returns 503 with an error message.
func (p *process) serveHealth(w http.ResponseWriter, r *http.Request, kind string) {
	if !allowed(w, r, plainType, http.MethodGet) {
		return
	}
	switch {
	case p.core.Exiting():
		replyError(w, plainType, executor.Unavailable("Server exiting"))
	case kind == "live" || p.core.Ready():
		reply(w, http.StatusOK, plainType, "")
	default:
		reply(w, http.StatusBadRequest, plainType, "")
	}
}

// serveSettings reports trace or log settings; a change is accepted and has no
// effect.
func (p *process) serveSettings(w http.ResponseWriter, r *http.Request, settings string) {
	if allowed(w, r, jsonType, http.MethodGet, http.MethodPost) {
		reply(w, http.StatusOK, jsonType, settings)
	}
}

// serveMemory serves the shared memory endpoints like Triton with --allow-client-shm=false: it
// lists no regions and refuses to register any.
func serveMemory(w http.ResponseWriter, r *http.Request, kind, region, action string) {
	method := http.MethodPost
	if action == "status" {
		method = http.MethodGet
	}
	if !allowed(w, r, jsonType, method) {
		return
	}
	switch {
	case action == "status" && region == "":
		reply(w, http.StatusOK, jsonType, "[]")
	case action == "status":
		replyError(w, jsonType, executor.NotFound("Unable to find %s shared memory region: '%s'", kind, region))
	default:
		replyError(w, jsonType, executor.Unsupported("Client shared memory is disabled. Start the server with '--allow-client-shm=true' to enable."))
	}
}

// allowed reports whether the request uses one of methods, and responds with 405 if not.
func allowed(w http.ResponseWriter, r *http.Request, contentType string, methods ...string) bool {
	if slices.Contains(methods, r.Method) {
		return true
	}
	reply(w, http.StatusMethodNotAllowed, contentType, errorJSON("Method Not Allowed"))
	return false
}

// reply writes a complete response with a Content-Length.
func reply(w http.ResponseWriter, status int, contentType, body string) {
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	w.WriteHeader(status)
	_, _ = io.WriteString(w, body) // fails only if the client disconnected
}

func replyError(w http.ResponseWriter, contentType string, err *executor.Error) {
	reply(w, err.Status, contentType, errorJSON(err.Text))
}

func errorJSON(text string) string {
	return string(append(appendJSON([]byte(`{"error":`), text), '}'))
}

// readBody reads at most maxInput+1 bytes, enough for the decoder to detect an oversized body.
func readBody(r *http.Request) []byte {
	body, err := io.ReadAll(io.LimitReader(r.Body, maxInput+1))
	if err != nil {
		panic(http.ErrAbortHandler) // the client disconnected
	}
	return body
}

// appendJSON appends s as a JSON string. Like rapidjson, it escapes only quotes, backslashes and
// control characters, and uses upper-case hex.
func appendJSON(b []byte, s string) []byte {
	const hex = "0123456789ABCDEF"
	b = append(b, '"')
	for i := range len(s) {
		switch c := s[i]; {
		case c == '"' || c == '\\':
			b = append(b, '\\', c)
		case c >= ' ':
			b = append(b, c)
		case strings.IndexByte("\b\f\n\r\t", c) >= 0:
			b = append(b, '\\', "bfnrt"[strings.IndexByte("\b\f\n\r\t", c)])
		default:
			b = append(b, '\\', 'u', '0', '0', hex[c>>4], hex[c&15])
		}
	}
	return append(b, '"')
}

func serverMetadata() string {
	return fmt.Sprintf(`{"name":"%s","version":"%s","extensions":["%s"]}`, executor.ServerName, executor.ServerVersion, strings.Join(executor.Extensions, `","`))
}
