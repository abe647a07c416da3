package tracing

import (
	"encoding/hex"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	otlp "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

func TestSpanReachesCollector(t *testing.T) {
	exports := make(chan *collector.ExportTraceServiceRequest, 1)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		export := new(collector.ExportTraceServiceRequest)
		if err := proto.Unmarshal(body, export); err != nil || r.URL.Path != "/v1/traces" {
			t.Errorf("got %v at %s", err, r.URL.Path)
		}
		exports <- export
	}))
	defer server.Close()
	tracer, err := New(Options{Endpoint: server.URL, Logger: slog.New(slog.DiscardHandler), Registry: prometheus.NewRegistry()})
	if err != nil {
		t.Fatal(err)
	}

	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", nil)
	if id, end := tracer.Start(r, time.Now()); id != "" || end != nil {
		t.Error("a request without a trace context was traced, although Sample is 0")
	}
	const traceID, parent = "0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331"
	r.Header.Set("Traceparent", "00-"+traceID+"-"+parent+"-01")
	id, end := tracer.Start(r, time.Now())
	end(&usage.Record{
		Time: time.Now(), Route: "chat", Model: "llama", RequestedModel: "alias\xff", Status: 200,
		Outcome: usage.Interrupted, Reason: "pod-lost", Tokens: usage.Tokens{Input: 9, Output: 4},
	})
	if err := tracer.Close(t.Context()); err != nil || len(exports) == 0 {
		t.Fatalf("nothing was exported: %v", err)
	}

	span := (<-exports).GetResourceSpans()[0].GetScopeSpans()[0].GetSpans()[0]
	if id != traceID || hex.EncodeToString(span.GetParentSpanId()) != parent || span.GetName() != "chat llama" || span.GetStatus().GetCode() != otlp.Status_STATUS_CODE_ERROR {
		t.Errorf("got trace %s with span %v", id, span)
	}
	if got, want := r.Header.Get("Traceparent"), "00-"+traceID+"-"+hex.EncodeToString(span.GetSpanId())+"-01"; got != want {
		t.Errorf("the request is forwarded with %s, want %s", got, want)
	}
	numbers, texts := map[string]int64{}, map[string]string{}
	for _, a := range span.GetAttributes() {
		numbers[a.GetKey()], texts[a.GetKey()] = a.GetValue().GetIntValue(), a.GetValue().GetStringValue()
	}
	if numbers["gen_ai.usage.input_tokens"] != 9 || numbers["gen_ai.usage.output_tokens"] != 4 || texts["gen_ai.request.model"] != "alias\uFFFD" || texts["error.type"] != "pod-lost" {
		t.Errorf("got attributes %v", span.GetAttributes())
	}
}

func TestLostSpansAreCounted(t *testing.T) {
	resume := make(chan struct{})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		<-resume
		w.WriteHeader(http.StatusBadRequest)
	}))
	defer server.Close()
	t.Setenv("OTEL_EXPORTER_OTLP_TIMEOUT", "3600000")
	t.Setenv("OTEL_BSP_EXPORT_TIMEOUT", "3600000")
	registry := prometheus.NewRegistry()
	tracer, err := New(Options{Endpoint: server.URL, Sample: 1, Logger: slog.New(slog.DiscardHandler), Registry: registry})
	if err != nil {
		t.Fatal(err)
	}
	const excess = 7
	for range maxQueued + excess {
		_, end := tracer.Start(httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", nil), time.Now())
		end(&usage.Record{Time: time.Now(), Outcome: usage.Served})
	}
	if got := testutil.ToFloat64(registry); got != excess {
		t.Errorf("%v spans were dropped while the collector was blocked, want %d", got, excess)
	}
	close(resume)
	if err := tracer.Close(t.Context()); err != nil {
		t.Error(err)
	}
	if got := testutil.ToFloat64(registry); got != maxQueued+excess || tracer.exporter.queued.Load() != 0 {
		t.Errorf("%v spans were dropped after the collector refused all, want %d and an empty queue", got, maxQueued+excess)
	}
}
