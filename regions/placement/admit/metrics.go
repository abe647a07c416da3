package admit

import (
	"cmp"
	"context"
	"errors"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/rhumb-lb/rhumb/internal/core"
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
			Help: "Requests that did not leave the queue with a slot, by reason: queue-full, queue-timeout, queue-crowded, or left (the client canceled).",
		}, []string{"model", "reason"}),
		waited: factory.NewHistogramVec(prometheus.HistogramOpts{
			Name: "rhumb_admit_wait_seconds",
			Help: "Time that requests waited in the queue, with one sample for each thing that a request waited for. Requests admitted immediately are not included.",
			// The buckets range from the time between two tokens to the longest allowed wait.
			Buckets: []float64{.01, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60, 180, 600},
		}, []string{"model"}),
	}
}

// countResult counts a request in the metric of refusals if err says that the request was refused or canceled.
func (m *metrics) countResult(model core.ModelName, err error) {
	switch refused, ok := errors.AsType[*RefusedError](err); {
	case ok:
		m.ends.WithLabelValues(string(model), refused.Reason.String()).Inc()
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		m.ends.WithLabelValues(string(model), "left").Inc()
	}
}

var (
	waitingDesc = prometheus.NewDesc("rhumb_admit_waiting",
		"Requests in the queue, by what they wait for: slot, cache (room in a prefix cache) or limit (room under a key's or team's limit).",
		[]string{"model", "for"}, nil)
	memoryDesc = prometheus.NewDesc("rhumb_admit_memory_bytes", "Memory that the requests in the queue hold.", nil, nil)
)

// queueGauges reads the state of the queues when the metrics are collected.
type queueGauges struct{ *Admission }

func (queueGauges) Describe(out chan<- *prometheus.Desc) {
	out <- waitingDesc
	out <- memoryDesc
}

func (g queueGauges) Collect(out chan<- prometheus.Metric) {
	for _, m := range g.read() {
		out <- m
	}
}

func (g queueGauges) read() []prometheus.Metric {
	g.mu.Lock()
	defer g.mu.Unlock()
	all := []prometheus.Metric{prometheus.MustNewConstMetric(memoryDesc, prometheus.GaugeValue, float64(g.queues.Memory()))}
	for r, byModel := range g.queues.sections {
		for model, l := range byModel {
			all = append(all, prometheus.MustNewConstMetric(waitingDesc, prometheus.GaugeValue, float64(l.length), string(model), core.Resource(r).String()))
		}
	}
	return all
}
