package probe

import (
	"cmp"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/metricseries"
)

type metrics struct {
	observations *prometheus.CounterVec
	changes      *prometheus.CounterVec
	seconds      *prometheus.HistogramVec
	canaries     *prometheus.CounterVec
}

func newMetrics(registry *prometheus.Registry) *metrics {
	factory := promauto.With(cmp.Or(registry, prometheus.NewRegistry()))
	m := &metrics{
		observations: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "rhumb_probe_sights_total",
			Help: "Pod health observations from probes and requests. The sight label is the result.",
		}, []string{"model", "pod", "sight"}),
		changes: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "rhumb_probe_state_changes_total",
			Help: "Pod state changes, by new state.",
		}, []string{"model", "pod", "state"}),
		seconds: factory.NewHistogramVec(prometheus.HistogramOpts{
			Name: "rhumb_probe_duration_seconds",
			Help: "Duration of readiness probes, including failed ones.",
			// The buckets range from loopback latency to beyond the default timeout.
			Buckets: []float64{.001, .002, .005, .01, .02, .05, .1, .2, .4, .8},
		}, []string{"model"}),
		canaries: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "rhumb_probe_canaries_total",
			Help: "Synthetic one-token inference probes. The sight label is the result, " +
				"which is \"nothing\" if the probe was inconclusive.",
		}, []string{"model", "pod", "sight"}),
	}
	metricseries.SweeperOf(registry).Track(m.seconds) // forget deletes the others
	return m
}

func (m *metrics) observed(obs core.Observation) prometheus.Counter {
	return m.observations.WithLabelValues(string(obs.Model), string(obs.Pod), obs.Kind.String())
}

func (m *metrics) countCanary(obs core.Observation) {
	m.canaries.WithLabelValues(string(obs.Model), string(obs.Pod), obs.Kind.String()).Inc()
}

// forget deletes a removed pod's series, so that pod churn does not grow
// cardinality.
func (m *metrics) forget(pod core.PodID, model core.ModelName) {
	for observed := range core.SawPaused + 1 { // a partial match would scan the series of all models
		m.observations.DeleteLabelValues(string(model), string(pod), observed.String())
		m.canaries.DeleteLabelValues(string(model), string(pod), observed.String())
	}
	for state := range core.PodDraining + 1 {
		m.changes.DeleteLabelValues(string(model), string(pod), state.String())
	}
}
