package quotafile

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/rhumb-lb/rhumb/internal/billing/quota"
)

// registerMetrics exports the size of the ledgers.
func registerMetrics(registry *prometheus.Registry, days, months *quota.Ledger) {
	factory := promauto.With(registry)
	factory.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "rhumb_limits_counters",
		Help: "Counters held for fleet-wide limits, one for each key and agent that recently served it. The maximum is 524,288.",
	}, func() float64 { return float64(days.Stats().Counters) })
	factory.NewCounterFunc(prometheus.CounterOpts{
		Name: "rhumb_limits_evicted_total",
		Help: "Counters for fleet-wide limits that were discarded for lack of room. Their keys can exceed their limits.",
	}, func() float64 { return float64(days.Stats().Evicted + months.Stats().Evicted) })
	factory.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "rhumb_budget_counts_fill_ratio",
		Help: "Used share of the room for this month's counts: 1,600 agent starts, and 524,288 pairs of a monthly limit and a start. Near 1, budgets can be exceeded.",
	}, func() float64 { return months.Stats().Fill })
}

func newFailedSavesCounter(registry *prometheus.Registry) prometheus.Counter {
	return promauto.With(registry).NewCounter(prometheus.CounterOpts{
		Name: "rhumb_limits_saves_failed_total",
		Help: "Writes of the daily and monthly counts that failed or timed out. The limits still apply.",
	})
}
