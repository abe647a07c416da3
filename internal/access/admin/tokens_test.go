package admin

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

func TestReadOnlyToken(t *testing.T) {
	m := NewMux(prometheus.NewRegistry(), func() error { return nil }, slog.New(slog.DiscardHandler))
	for _, pattern := range []string{"GET /api/x", "POST /api/x"} {
		m.Handle(pattern, func(*http.Request) (any, error) { return "ok", nil })
	}
	m.HandlePublic("GET /files/{name}", http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	m.Set(Options{Token: "full", ReadToken: "viewer"})
	for _, test := range []struct {
		method, path, token string
		want                int
	}{
		{"GET", "/api/x", "viewer", 200},
		{"HEAD", "/api/x", "viewer", 200},
		{"GET", "/metrics", "viewer", 200},
		{"POST", "/api/x", "viewer", 403},
		{"POST", "/api/x", "full", 200},
		{"GET", "/api/x", "", 401},
		{"GET", "/api/x", "other", 401},
		{"GET", "/files/a", "", 200},
		{"POST", "/files/a", "", 401},
		{"GET", "/files/../api/x", "", 401},
		{"GET", "/missing", "", 401},
	} {
		r, w := httptest.NewRequest(test.method, test.path, nil), httptest.NewRecorder()
		r.Header.Set("Authorization", "Bearer "+test.token)
		r.Header.Set("Content-Type", "application/json")
		if m.ServeHTTP(w, r); w.Code != test.want {
			t.Errorf("%s %s with token %q: status %d, want %d", test.method, test.path, test.token, w.Code, test.want)
		}
	}
	for _, o := range []Options{{ReadToken: "viewer"}, {Token: "same", ReadToken: "same"}} {
		if o.Check() == nil {
			t.Errorf("%+v was accepted", o)
		}
	}
}

func TestGeneratedToken(t *testing.T) {
	m := NewMux(prometheus.NewRegistry(), func() error { return nil }, slog.New(slog.DiscardHandler))
	m.Handle("GET /api/x", func(*http.Request) (any, error) { return "ok", nil })
	var isKeyless bool
	m.OpenWhile(func() bool { return isKeyless })
	for _, test := range []struct {
		generated, isKeyless bool
		url, token           string
		want                 int
	}{
		{true, false, "http://127.0.0.1/api/x", "", 401},
		{true, false, "http://127.0.0.1/metrics", "", 200},
		{true, false, "http://127.0.0.1/metrics/../api/x", "", 401},
		{true, false, "http://proxy.example/api/x", "full", 200},
		{true, true, "http://127.0.0.1/api/x", "", 200},
		{true, true, "http://rebound.example/api/x", "", 403},
		{false, true, "http://127.0.0.1/api/x", "", 401},
		{false, true, "http://127.0.0.1/metrics", "", 401},
	} {
		isKeyless = test.isKeyless
		m.Set(Options{Token: "full", Generated: test.generated})
		r, w := httptest.NewRequest(http.MethodGet, test.url, nil), httptest.NewRecorder()
		r.Header.Set("Authorization", "Bearer "+test.token)
		if m.ServeHTTP(w, r); w.Code != test.want {
			t.Errorf("%+v: status %d", test, w.Code)
		}
	}
}
