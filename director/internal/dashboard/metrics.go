package dashboard

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// Register exports the number of streams that the feed has dropped.
func (f *Feed) Register(registry *prometheus.Registry) {
	promauto.With(registry).NewCounterFunc(prometheus.CounterOpts{
		Name: "rhumb_director_dashboard_streams_dropped_total",
		Help: "Dashboard event streams that were closed because their client stopped reading, or refused because 256 were open.",
	}, func() float64 { return float64(f.dropped.Load()) })
}
