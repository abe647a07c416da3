package main

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// chatHandler returns a handler that passes requests on to a new chatBackend.
func chatHandler(t *testing.T) http.Handler {
	target, err := url.Parse(chatBackend(t))
	if err != nil {
		t.Fatal(err)
	}
	return httputil.NewSingleHostReverseProxy(target)
}

func TestServeUsesTheBackendsPath(t *testing.T) {
	t.Setenv(home.Variable, t.TempDir())
	chat := http.StripPrefix("/team/openai", chatHandler(t))
	backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, "/team/openai/") {
			t.Errorf("%s %s lacks the backend's path", r.Method, r.URL)
		}
		chat.ServeHTTP(w, r)
	}))
	t.Cleanup(backend.Close)
	for _, path := range []string{"/team/openai/v1", "/team/openai/"} {
		s, stop := startServe(t, "--backend", backend.URL+path)
		if status := chatStatus(t, http.DefaultClient, s.URL, ""); status != http.StatusOK {
			t.Errorf("%s: status %d", path, status)
		}
		stop()
	}
}

func TestCommandsShowALeftOutBackendWithoutItsPassword(t *testing.T) {
	t.Setenv(home.Variable, t.TempDir())
	chat := chatHandler(t)
	server := strings.TrimPrefix(startBackend(t, func(w http.ResponseWriter, r *http.Request) {
		if _, password, _ := r.BasicAuth(); password != "secret" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		r.URL.Path = strings.TrimPrefix(r.URL.Path, "/a")
		chat.ServeHTTP(w, r)
	}), "http://")
	good, bad := "http://u:secret@"+server+"/a", "http://u:old-secret@"+server+"/b/v1"
	s, _ := startServe(t, "--backend", good, "--backend", bad)
	if status := chatStatus(t, http.DefaultClient, s.URL, ""); status != http.StatusOK {
		t.Errorf("status %d", status)
	}
	output := func(args ...string) string {
		_, stdout, stderr := rhumb(t, args...)
		text := stdout + stderr
		if strings.Contains(text, "secret") {
			t.Errorf("%v shows a password: %s", args, text)
		}
		return text
	}
	leftOut := regexp.MustCompile(regexp.QuoteMeta(server) + `/b .*401 Unauthorized`)
	for _, command := range [][]string{{"status"}, {"check", "backends"}} {
		rhumbtest.Eventually(t, waitTimeout, func() bool { return leftOut.MatchString(output(append(command, "--admin", s.Dashboard)...)) }, command[0])
	}
	file := filepath.Join(t.TempDir(), "serve.yaml")
	for _, backends := range []string{`["` + good + `"]`, `"` + good + `"`, `[{"` + good + `": 1}]`} {
		if err := os.WriteFile(file, []byte("agent: {backends: "+backends+"}"), 0o600); err != nil {
			t.Fatal(err)
		}
		if text := output("check", "config", file, "--print"); !strings.Contains(text, "backends") {
			t.Errorf("%s: %s", backends, text)
		}
	}
}

func TestServeAsksForARetryWhileABackendLoads(t *testing.T) {
	t.Setenv(home.Variable, t.TempDir())
	var loaded atomic.Bool
	chat := chatHandler(t)
	loading := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !loaded.Load() {
			http.Error(w, "Loading model", http.StatusServiceUnavailable)
			return
		}
		chat.ServeHTTP(w, r)
	}))
	t.Cleanup(loading.Close)
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v1/models" {
			http.NotFound(w, r)
			return
		}
		_, _ = io.WriteString(w, `{"object":"list","data":[{"id":"other"}]}`)
	}))
	t.Cleanup(other.Close)
	down := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	t.Cleanup(down.Close)

	s, _ := startServe(t, "--backend", loading.URL, "--backend", other.URL, "--backend", down.URL)
	await := func(method, path, body string, want int) {
		t.Helper()
		rhumbtest.Eventually(t, waitTimeout, func() bool { return statusOfRequest(t.Context(), method, s.URL+path, body) == want }, method+" "+path+" "+body)
	}
	await(http.MethodPost, "/v1/chat/completions", `{"model":"m"}`, http.StatusServiceUnavailable)
	await(http.MethodGet, "/v1/models/m", "", http.StatusServiceUnavailable)
	loaded.Store(true)
	await(http.MethodPost, "/v1/chat/completions", `{"model":"m"}`, http.StatusOK)
	await(http.MethodPost, "/v1/chat/completions", `{"model":"unknown"}`, http.StatusNotFound)
	await(http.MethodGet, "/v1/models/unknown", "", http.StatusNotFound)
}

// statusOfRequest returns the status of the response, or 0 if there is none.
func statusOfRequest(ctx context.Context, method, target, body string) int {
	req, err := http.NewRequestWithContext(ctx, method, target, strings.NewReader(body))
	if err != nil {
		return 0
	}
	req.Close = true
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0
	}
	defer res.Body.Close()
	return res.StatusCode
}

func startBackend(t *testing.T, h http.HandlerFunc) (url string) {
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	return s.URL
}
