package discovery

import (
	"cmp"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// Metrics holds the metrics shared by an agent's discovery sources.
type Metrics struct {
	lookups     *prometheus.CounterVec
	healed      *prometheus.CounterVec
	unavailable *prometheus.GaugeVec
	pods        *prometheus.GaugeVec
	duplicates  prometheus.Gauge
}

// NewMetrics creates the metrics and registers them if registry is not nil.
func NewMetrics(registry *prometheus.Registry) *Metrics {
	factory := promauto.With(cmp.Or(registry, prometheus.NewRegistry()))
	return &Metrics{
		lookups: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "rhumb_discovery_lookups_total",
			Help: "DNS discovery lookups (A, AAAA or SRV), by result: found, none or error.",
		}, []string{"name", "result"}),
		healed: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "rhumb_discovery_healed_total",
			Help: "EndpointSlice changes that the watch missed and a periodic full listing found.",
		}, []string{"name"}),
		unavailable: factory.NewGaugeVec(prometheus.GaugeOpts{
			Name: "rhumb_discovery_away",
			Help: "1 while a discovery source is unavailable and its last known pods are kept.",
		}, []string{"name"}),
		pods: factory.NewGaugeVec(prometheus.GaugeOpts{
			Name: "rhumb_discovery_pods",
			Help: "Pods found by a discovery source, in any state.",
		}, []string{"name"}),
		duplicates: factory.NewGauge(prometheus.GaugeOpts{
			Name: "rhumb_discovery_twins",
			Help: "Pods ignored because an earlier discovery source has the same address or name.",
		}),
	}
}

func (m *Metrics) lookedUp(name string, a answer) {
	result := "found"
	switch {
	case a.err != nil:
		result = "error"
	case len(a.at) == 0:
		result = "none"
	}
	m.lookups.WithLabelValues(name, result).Inc()
}

func (m *Metrics) setUnavailable(name string, is bool) {
	v := 0.0
	if is {
		v = 1
	}
	m.unavailable.WithLabelValues(name).Set(v)
}
