package keeper

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/rhumb-lb/rhumb/regions/quota"
)

// registerMetrics exports the size of a ledger.
func registerMetrics(registry *prometheus.Registry, l *quota.Ledger) {
	factory := promauto.With(registry)
	factory.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "rhumb_limits_counters",
		Help: "Counters held for fleet-wide limits, one for each key and agent that recently served it. The maximum is 524,288.",
	}, func() float64 { return float64(l.Stats().Counters) })
	factory.NewCounterFunc(prometheus.CounterOpts{
		Name: "rhumb_limits_evicted_total",
		Help: "Counters for fleet-wide limits that were discarded for lack of room. Their keys can exceed their limits.",
	}, func() float64 { return float64(l.Stats().Evicted) })
}

func newFailedSavesCounter(registry *prometheus.Registry) prometheus.Counter {
	return promauto.With(registry).NewCounter(prometheus.CounterOpts{
		Name: "rhumb_limits_saves_failed_total",
		Help: "Writes of the daily token counts that failed or timed out. The limits still apply.",
	})
}
