package admit

import (
	"cmp"
	"context"
	"errors"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/rhumb-lb/rhumb/regions"
)

type metrics struct {
	ends   *prometheus.CounterVec
	waited *prometheus.HistogramVec
}

func newMetrics(registry *prometheus.Registry) *metrics {
	factory := promauto.With(cmp.Or(registry, prometheus.NewRegistry()))
	return &metrics{
		ends: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "rhumb_admit_refused_total",
			Help: "Requests that were not admitted because no slot was free, by reason: queue-full, queue-timeout, queue-crowded, or left (the client canceled).",
		}, []string{"model", "reason"}),
		waited: factory.NewHistogramVec(prometheus.HistogramOpts{
			Name: "rhumb_admit_wait_seconds",
			Help: "Time that requests waited in the queue for a slot. Requests admitted immediately are not included.",
			// The buckets range from the time between two tokens to the longest allowed wait.
			Buckets: []float64{.01, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60, 180, 600},
		}, []string{"model"}),
	}
}

// countResult counts a request in the metric of refusals if err says that the request was refused or canceled.
func (m *metrics) countResult(model regions.ModelName, err error) {
	switch refused, ok := errors.AsType[*RefusedError](err); {
	case ok:
		m.ends.WithLabelValues(string(model), refused.Reason.String()).Inc()
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		m.ends.WithLabelValues(string(model), "left").Inc()
	}
}
