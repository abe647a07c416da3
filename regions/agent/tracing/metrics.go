package tracing

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

func newDroppedCounter(registry *prometheus.Registry) prometheus.Counter {
	return promauto.With(registry).NewCounter(prometheus.CounterOpts{
		Name: "rhumb_trace_spans_dropped_total",
		Help: "Spans that were lost because the collector was too slow, unreachable or refused them.",
	})
}
