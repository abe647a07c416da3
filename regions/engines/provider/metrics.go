package provider

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/rhumb-lb/rhumb/internal/status/metricseries"
)

type metrics struct {
	requests *prometheus.CounterVec // provider, code
	tokens   *prometheus.CounterVec // provider
}

func newMetrics(reg prometheus.Registerer) (m metrics) {
	factory := promauto.With(reg)
	m.requests = factory.NewCounterVec(prometheus.CounterOpts{
		Name: "rhumb_provider_requests_total",
		Help: "Requests to hosted providers, by the provider's status code (none without a response).",
	}, []string{"provider", "code"})
	m.tokens = factory.NewCounterVec(prometheus.CounterOpts{
		Name: "rhumb_provider_tokens_total",
		Help: "Input and output tokens that this agent has counted toward a hosted provider's daily cap.",
	}, []string{"provider"})
	return m
}

// TrackSubjects makes the sweeper delete the series of removed providers.
func TrackSubjects(s *Set, sweeper *metricseries.Sweeper) {
	sweeper.Define("provider", func(name string) bool { return (*s.byName.Load())[name] != nil })
	sweeper.Track(s.metrics.requests, s.metrics.tokens)
}
