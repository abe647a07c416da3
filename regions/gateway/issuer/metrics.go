package issuer

import (
	"cmp"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/rhumb-lb/rhumb/internal/status/metricseries"
)

// registerMetrics creates the verifier's counters and registers them if reg is not nil.
func (v *Verifier) registerMetrics(reg *prometheus.Registry) {
	factory := promauto.With(cmp.Or(reg, prometheus.NewRegistry()))
	v.fetches = factory.NewCounterVec(prometheus.CounterOpts{
		Name: "rhumb_issuer_fetches_total",
		Help: "Attempts to fetch a token issuer's signing keys, by result: ok or error. After an error the previous keys stay in use.",
	}, []string{"issuer", "result"})
	v.failedSaves = factory.NewCounter(prometheus.CounterOpts{
		Name: "rhumb_issuer_saves_failed_total",
		Help: "Writes of the cached signing keys that failed or timed out. The keys stay in use.",
	})
	sweeper := metricseries.SweeperOf(reg)
	sweeper.Define("issuer", func(name string) bool { return v.Named(name+":*") != nil })
	sweeper.Track(v.fetches)
}
