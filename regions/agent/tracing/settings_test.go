package tracing

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

func TestPathsAndSamplerFollowOpenTelemetry(t *testing.T) {
	for _, c := range []struct{ path, sampler, want string }{
		{"", "always_on", "/v1/traces"},
		{"/otlp/", "always_on", "/otlp/v1/traces"},
		{"/otlp/v1/traces", "always_on", "/otlp/v1/traces"},
		{"", "always_off", ""},
	} {
		t.Setenv("OTEL_TRACES_SAMPLER", c.sampler)
		got := ""
		collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { got = r.URL.Path }))
		tracer, err := New(Options{Endpoint: collector.URL + c.path, Sample: 1, Logger: slog.New(slog.DiscardHandler), Registry: prometheus.NewRegistry()})
		if err != nil {
			t.Fatal(err)
		}
		if _, end := tracer.Start(httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil), time.Now()); end != nil {
			end(&usage.Record{Status: http.StatusOK})
		}
		if err := tracer.Close(t.Context()); err != nil {
			t.Error(err)
		}
		collector.Close()
		if got != c.want {
			t.Errorf("%+v: the spans went to %q", c, got)
		}
	}
}
