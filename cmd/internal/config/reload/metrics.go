package reload

import (
	"cmp"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

type metrics struct {
	reloads *prometheus.CounterVec
	good    prometheus.Gauge
}

func newMetrics(r *prometheus.Registry) *metrics {
	factory := promauto.With(cmp.Or(r, prometheus.NewRegistry()))
	m := &metrics{
		reloads: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "rhumb_config_reloads_total", Help: "Configuration reloads by result: taken (applied) or refused."}, []string{"result"}),
		good: factory.NewGauge(prometheus.GaugeOpts{
			Name: "rhumb_config_last_reload_successful", Help: "Whether the last configuration reload succeeded (1) or was rejected (0)."}),
	}
	m.good.Set(1)
	return m
}

// record counts a reload attempt.
func (m *metrics) record(applied bool) {
	if applied {
		m.reloads.WithLabelValues("taken").Inc()
		m.good.Set(1)
		return
	}
	m.reloads.WithLabelValues("refused").Inc()
	m.good.Set(0)
}
