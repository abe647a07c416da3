package metricseries

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"
)

// SweeperOf returns the Sweeper that all users of a registry share. For a nil registry, it returns a new one.
func SweeperOf(registry *prometheus.Registry) *Sweeper {
	s := &Sweeper{exists: map[string]func(string) bool{}}
	s.removed = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "rhumb_metrics_removed_series_total",
		Help: "Series that were deleted because their model, adapter, route, key, provider, issuer or region no longer exists. A histogram counts as one.",
	})
	if registry == nil {
		return s
	}
	if earlier, ok := errors.AsType[prometheus.AlreadyRegisteredError](registry.Register(s)); ok {
		return earlier.ExistingCollector.(*Sweeper)
	}
	return s
}

// Describe implements [prometheus.Collector].
func (s *Sweeper) Describe(to chan<- *prometheus.Desc) { s.removed.Describe(to) }

// Collect implements [prometheus.Collector]. A program that never runs the Sweeper gets no metric of it.
func (s *Sweeper) Collect(to chan<- prometheus.Metric) {
	if s.started.Load() {
		s.removed.Collect(to)
	}
}
