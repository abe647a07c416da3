package telemetry

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
)

// NewRegistry returns a registry with the metrics that every daemon has: the
// Go runtime's, the process's and rhumb_build_info.
func NewRegistry(b Build) *prometheus.Registry {
	info := prometheus.NewGauge(prometheus.GaugeOpts{
		Name:        "rhumb_build_info",
		Help:        "Always 1, labeled with the build's version, revision and Go version.",
		ConstLabels: prometheus.Labels{"version": b.Version, "revision": b.Revision, "goversion": b.Go},
	})
	info.Set(1)
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), info)
	return registry
}

// Register exports the number of lines that the queue of a daemon's log has dropped.
func (q *Queue) Register(registry *prometheus.Registry) {
	registry.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "rhumb_log_lines_dropped_total",
		Help: "Log lines, including the access log's, that were dropped because standard error was blocked, too slow or closed.",
	}, func() float64 { return float64(q.Dropped()) }))
}
