package guard

import (
	"cmp"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

type metrics struct {
	refused *prometheus.CounterVec // reason
	closed  *prometheus.CounterVec // reason
	asked   prometheus.Counter
	stage   prometheus.Gauge
}

// newMetrics creates the metrics and registers them if reg is not nil.
func newMetrics(reg *prometheus.Registry, connections func() int) *metrics {
	factory := promauto.With(cmp.Or(reg, prometheus.NewRegistry()))
	m := &metrics{
		refused: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "rhumb_guard_refused_total",
			Help: "Client connections refused on accept, by the limit reached: connections, client or memory. proxy-header counts those of a load balancer without a valid PROXY header.",
		}, []string{"reason"}),
		closed: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "rhumb_guard_closed_total",
			Help: "Client connections closed by the gateway or redirector: unused ones at a limit (connections, client, unused or memory), those that sent no request in time (header-timeout), and those that canceled too many requests (resets).",
		}, []string{"reason"}),
		asked: factory.NewCounter(prometheus.CounterOpts{
			Name: "rhumb_guard_asked_to_leave_total",
			Help: "Client connections scheduled for a graceful close so that their clients reconnect elsewhere.",
		}),
		stage: factory.NewGauge(prometheus.GaugeOpts{
			Name: "rhumb_guard_memory_stage",
			Help: "Memory pressure: 0 normal, 1 closing idle connections, 2 also rejecting new connections and requests.",
		}),
	}
	for _, why := range []reason{allConnections, ownConnections, noMemory, noProxyHeader} {
		m.refused.WithLabelValues(string(why))
	}
	for _, why := range []reason{allConnections, ownConnections, noMemory, tooManyUnused, noRequest, tooManyResets} {
		m.closed.WithLabelValues(string(why))
	}
	factory.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "rhumb_guard_connections",
		Help: "Open client connections.",
	}, func() float64 { return float64(connections()) })
	return m
}
