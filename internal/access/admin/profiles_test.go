package admin

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"runtime/pprof"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

func newMuxWith(o Options) *Mux {
	m := NewMux(prometheus.NewRegistry(), func() error { return nil }, slog.New(slog.DiscardHandler))
	m.Set(o)
	return m
}

// checkProfile checks the status of a request, and that only a 200 has a profile. The client leaves at once, which
// ends a CPU profile.
func checkProfile(t *testing.T, m *Mux, name, token string, want int) {
	t.Helper()
	ctx, leave := context.WithCancel(t.Context())
	leave()
	r := httptest.NewRequestWithContext(ctx, http.MethodGet, "http://localhost/debug/pprof/"+name, nil)
	r.Header.Set("Authorization", "Bearer "+token)
	w := httptest.NewRecorder()
	m.ServeHTTP(w, r)
	isGzip := strings.HasPrefix(w.Body.String(), "\x1f\x8b")
	if w.Code != want || isGzip != (want == http.StatusOK) {
		t.Errorf("%s with token %q: status %d and body %.60q, want status %d", name, token, w.Code, w.Body, want)
	}
}

func TestProfilesRequireTheAdminToken(t *testing.T) {
	for _, name := range []string{"profile", "heap", "allocs", "goroutine"} {
		m := newMuxWith(Options{Token: "full", ReadToken: "viewer"})
		checkProfile(t, m, name, "full", http.StatusNotFound) // as on the metrics port
		m.HandleProfiles()
		checkProfile(t, m, name, "full", http.StatusOK)
		checkProfile(t, m, name, "viewer", http.StatusForbidden)
		checkProfile(t, m, name, "", http.StatusUnauthorized)
		m.Set(Options{})
		checkProfile(t, m, name, "", http.StatusForbidden)
		checkProfile(t, m, name, "full", http.StatusForbidden)
	}
}

func TestInvalidProfileRequests(t *testing.T) {
	m := newMuxWith(Options{Token: "full"})
	m.HandleProfiles()
	for _, name := range []string{"profile?seconds=0", "profile?seconds=301", "profile?seconds=1s", "heap?seconds=5"} {
		checkProfile(t, m, name, "full", http.StatusBadRequest)
	}
	checkProfile(t, m, "cmdline", "full", http.StatusNotFound)
	if pprof.StartCPUProfile(io.Discard) == nil { // or else the test binary is being profiled
		defer pprof.StopCPUProfile()
	}
	checkProfile(t, m, "profile", "full", http.StatusConflict)
}
