package redirect

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

func TestAccessLog(t *testing.T) {
	var log strings.Builder
	o := options(euWest())
	o.Logger, o.Now = slog.New(slog.NewTextHandler(&log, nil)), func() time.Time { return time.Unix(1e9, 0) }
	h, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	get := func(target string) (id string) {
		w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodGet, target, nil)
		r.Header.Set("Authorization", "Bearer secret")
		h.ServeHTTP(w, r)
		return w.Header().Get(usage.IDHeader)
	}

	id := get("/v2/models/llama?token=secret")
	if want := "request_id=" + id + " outcome=redirected redirected_to=eu-west decision=00c0ffee"; id == "" || !strings.Contains(log.String(), want) {
		t.Errorf("got %s, want %s", log.String(), want)
	}
	for range 150 {
		get("/absent")
	}
	if n := strings.Count(log.String(), "outcome=refused reason=not-found"); n != 100 || strings.Contains(log.String(), "secret") {
		t.Errorf("got %d refusals, want 100 and no secret:\n%s", n, log.String())
	}
}
