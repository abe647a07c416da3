// Package tracing exports a span for each request to an OpenTelemetry collector over OTLP/HTTP.
package tracing

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
	"golang.org/x/time/rate"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// Options configures a [Tracer].
type Options struct {
	// Endpoint is the collector's URL. It gets the suffix /v1/traces, unless it ends in /traces.
	Endpoint string
	// Sample is the fraction of new traces to record. A request that has a trace context follows that
	// context's decision.
	Sample float64
	// Region, Agent and Version describe the process.
	Region, Agent, Version string
	Logger                 *slog.Logger
	Registry               *prometheus.Registry
}

// maxQueued bounds the spans that wait for the collector. The SDK does not report the spans that it drops, so
// the tracer drops them before the SDK's queue is full.
const maxQueued = 4096

// Tracer creates the spans of requests. It is safe for concurrent use.
type Tracer struct {
	provider *sdktrace.TracerProvider
	tracer   trace.Tracer
	exporter *countingExporter
}

// New returns a tracer. It exports spans in the background until [Tracer.Close], and drops and counts them
// rather than delaying requests if the collector cannot keep up.
func New(o Options) (*Tracer, error) {
	u, err := url.Parse(o.Endpoint)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return nil, fmt.Errorf("the tracing endpoint %q is not an http or https URL", o.Endpoint)
	}
	if !strings.HasSuffix(u.Path, "/traces") {
		u = u.JoinPath("/v1/traces")
	}
	ctx := context.Background() // neither of the following calls blocks
	exporter, err := otlptracehttp.New(ctx, otlptracehttp.WithEndpointURL(u.String()))
	if err != nil {
		return nil, fmt.Errorf("create trace exporter: %w", err)
	}
	process, err := resource.New(ctx, resource.WithAttributes(
		attribute.String("service.name", "rhumb"), attribute.String("service.version", o.Version),
		attribute.String("service.instance.id", o.Agent), attribute.String("rhumb.region", o.Region),
	), resource.WithFromEnv())
	if err != nil {
		return nil, fmt.Errorf("read OTEL_RESOURCE_ATTRIBUTES: %w", err)
	}
	counting := &countingExporter{
		SpanExporter: exporter,
		dropped:      newDroppedCounter(o.Registry),
		log:          o.Logger,
		sometimes:    rate.Sometimes{Interval: time.Minute},
	}
	options := []sdktrace.TracerProviderOption{sdktrace.WithBatcher(counting, sdktrace.WithMaxQueueSize(maxQueued)), sdktrace.WithResource(process)}
	if o.Sample < 1 { // otherwise the SDK follows OTEL_TRACES_SAMPLER, whose default records all
		options = append(options, sdktrace.WithSampler(sdktrace.ParentBased(sdktrace.TraceIDRatioBased(o.Sample))))
	}
	provider := sdktrace.NewTracerProvider(options...)
	return &Tracer{provider, provider.Tracer("github.com/rhumb-lb/rhumb"), counting}, nil
}

// Close exports the remaining spans and stops the exporter.
func (t *Tracer) Close(ctx context.Context) error { return t.provider.Shutdown(ctx) }

// Start implements gateway.Tracer.
func (t *Tracer) Start(r *http.Request, now time.Time) (traceID string, end func(*usage.Record)) {
	var w3c propagation.TraceContext
	headers := propagation.HeaderCarrier(r.Header)
	ctx, span := t.tracer.Start(w3c.Extract(r.Context(), headers), "request", trace.WithSpanKind(trace.SpanKindServer), trace.WithTimestamp(now))
	r.Header.Del("Tracestate") // Inject restores it if it was valid
	w3c.Inject(ctx, headers)
	if !span.IsRecording() {
		return "", nil
	}
	describeRequest(span, r)
	path := r.URL.Path
	return span.SpanContext().TraceID().String(), func(rec *usage.Record) {
		if t.exporter.reserve() {
			describeResult(span, path, rec)
			span.End(trace.WithTimestamp(rec.Time))
		}
	}
}

// countingExporter counts the spans that wait and those that are lost. It logs failed exports at a limited rate,
// whereas the SDK would log each one.
type countingExporter struct {
	sdktrace.SpanExporter
	queued    atomic.Int64
	dropped   prometheus.Counter
	log       *slog.Logger
	sometimes rate.Sometimes
}

// reserve reports whether the queue has room for one more span, and otherwise counts the span as dropped.
func (e *countingExporter) reserve() bool {
	if e.queued.Add(1) <= maxQueued {
		return true
	}
	e.queued.Add(-1)
	e.dropped.Inc()
	return false
}

// ExportSpans implements sdktrace.SpanExporter.
func (e *countingExporter) ExportSpans(ctx context.Context, spans []sdktrace.ReadOnlySpan) error {
	defer e.queued.Add(-int64(len(spans)))
	if err := e.SpanExporter.ExportSpans(ctx, spans); err != nil {
		e.dropped.Add(float64(len(spans)))
		e.sometimes.Do(func() { e.log.Warn("failed to export traces; check agent.tracing.endpoint", "error", err) })
	}
	return nil
}
