package gateway_test

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/prometheus/common/expfmt"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/regions/gateway"
)

func TestRequestIDIsReturned(t *testing.T) {
	d := open(t, nil)
	for _, path := range []string{"/v2/models/llama", "/absent", "/v2/health/live"} {
		if res, _ := d.do(http.MethodGet, path, usage.IDHeader, "job-7"); res.Header.Get(usage.IDHeader) != "job-7" {
			t.Errorf("%s: got ID %q, want the client's", path, res.Header.Get(usage.IDHeader))
		}
		if res, _ := d.do(http.MethodGet, path, usage.IDHeader, `a" status=200`); len(res.Header.Get(usage.IDHeader)) != 32 {
			t.Errorf("%s: got ID %q, want a generated one", path, res.Header.Get(usage.IDHeader))
		}
	}
}

func TestRefusalsAreLoggedAndSampled(t *testing.T) {
	var log strings.Builder
	var records []usage.Record
	now := time.Unix(1e9, 0)
	o := gateway.DefaultOptions(&recordingForwarder{})
	o.Logger, o.Registry, o.Now = slog.New(slog.NewTextHandler(&log, nil)), prometheus.NewRegistry(), func() time.Time { return now }
	o.Record = func(r *usage.Record) { records = append(records, *r) }
	g := gateway.New(o)
	get := func(path string) {
		g.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil))
	}

	get("/v2/health/live")
	for range 150 {
		get("/v1/completions?token=secret")
	}
	now = now.Add(time.Second)
	get("/v2/models/" + strings.Repeat("x", 5000) + "/generate")

	lines := strings.Split(strings.TrimSpace(log.String()), "\n")
	last := lines[len(lines)-1]
	if len(lines) != 101 || len(records) != 101 || records[100].Skipped != 50 {
		t.Fatalf("got %d log lines and %d records, want 101 of each and 50 skipped", len(lines), len(records))
	}
	if !strings.HasSuffix(last, `outcome=refused reason=method-not-allowed error="Method Not Allowed" skipped=50`) || len(last) > 2000 || strings.Contains(log.String(), "secret") {
		t.Errorf("the last line is %s", last)
	}
	text, err := testutil.CollectAndFormat(o.Registry, expfmt.TypeTextPlain, "rhumb_gateway_records_skipped_total")
	if err != nil || !strings.Contains(string(text), "rhumb_gateway_records_skipped_total 50") {
		t.Errorf("got %s, %v", text, err)
	}
}
