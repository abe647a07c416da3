package redirect

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Values of the result label.
const (
	resultRedirected   = "redirected"
	resultDegraded     = "degraded" // answered with a best guess, because every region is lost
	resultRanked       = "ranked"
	resultUnknownModel = "unknown_model"
	resultBarred       = "barred"
	resultNotReady     = "not_ready"
	resultNotFound     = "not_found"
	resultNoBody       = "no_body"
	resultBadMethod    = "bad_method"
	resultBadQuery     = "bad_query"
	resultForbidden    = "forbidden"
	resultPreflight    = "preflight"
)

// Values of the named_by label: the part of the request that named the model.
const (
	byQuery   = "query"
	byPath    = "path"
	byHost    = "host"
	byHeader  = "header"
	byBody    = "body"
	byNothing = "nothing"
)

type metrics struct {
	requests *prometheus.CounterVec
	seconds  prometheus.Histogram
}

func newMetrics(registry *prometheus.Registry) (*metrics, error) {
	registry = cmp.Or(registry, prometheus.NewRegistry())
	requests, err := register(registry, prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "rhumb_redirect_requests_total",
		Help: "Requests to the redirector, by result and by the part of the request that named the model.",
	}, []string{"result", "named_by"}))
	if err != nil {
		return nil, err
	}
	seconds, err := register[prometheus.Histogram](registry, prometheus.NewHistogram(prometheus.HistogramOpts{
		Name: "rhumb_redirect_seconds",
		Help: "Redirector response time, including time spent reading the model name from the body.",
		// A decision takes microseconds; the upper buckets cover waiting for a body.
		Buckets: []float64{.0001, .0003, .001, .003, .01, .03, .1, .3, 1, 3, 10},
	}))
	if err != nil {
		return nil, err
	}
	return &metrics{requests: requests, seconds: seconds}, nil
}

// register registers c, or returns the collector that an earlier handler registered.
func register[C prometheus.Collector](registry *prometheus.Registry, c C) (C, error) {
	err := registry.Register(c)
	var there prometheus.AlreadyRegisteredError
	if errors.As(err, &there) {
		if old, ok := there.ExistingCollector.(C); ok {
			return old, nil
		}
	}
	if err != nil {
		return c, fmt.Errorf("register the redirector's metrics: %w", err)
	}
	return c, nil
}

func (m *metrics) count(a outcome, took time.Duration) {
	m.requests.WithLabelValues(a.result, a.namedBy).Inc()
	m.seconds.Observe(took.Seconds())
}
