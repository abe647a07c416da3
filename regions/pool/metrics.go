package pool

import (
	"cmp"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/metricseries"
)

type metrics struct {
	claims    *metricseries.Cache[labels[Refusal], prometheus.Counter]
	ends      *metricseries.Cache[labels[core.End], prometheus.Counter]
	ejections *prometheus.CounterVec
	trips     *prometheus.CounterVec
	doubles   prometheus.Counter
}

// labels are the label values of a counter by model and result.
type labels[R result] struct {
	model  core.ModelName
	result R
}

type result interface {
	comparable
	String() string
}

func byResult[R result](sweeper *metricseries.Sweeper, vec *prometheus.CounterVec) *metricseries.Cache[labels[R], prometheus.Counter] {
	cache := metricseries.NewCache(func(l labels[R]) prometheus.Counter { return vec.WithLabelValues(string(l.model), l.result.String()) })
	sweeper.Track(vec)
	sweeper.OnEnd(func(ended metricseries.Ended) {
		cache.Forget(func(l labels[R]) bool { return ended.Model(l.model) })
	})
	return cache
}

func newMetrics(registry *prometheus.Registry) *metrics {
	factory := promauto.With(cmp.Or(registry, prometheus.NewRegistry()))
	sweeper := metricseries.SweeperOf(registry)
	m := &metrics{
		claims: byResult[Refusal](sweeper, factory.NewCounterVec(prometheus.CounterOpts{
			Name: "rhumb_pool_claims_total",
			Help: "Attempts to assign a request to a pod, by result. The model label is empty for unknown models.",
		}, []string{"model", "result"})),
		ends: byResult[core.End](sweeper, factory.NewCounterVec(prometheus.CounterOpts{
			Name: "rhumb_pool_requests_total",
			Help: "Finished requests that were assigned a pod, by outcome.",
		}, []string{"model", "end"})),
		ejections: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "rhumb_pool_ejections_total",
			Help: "Pods ejected by outlier detection, by reason: errors.",
		}, []string{"model", "reason"}),
		trips: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "rhumb_pool_failing_total",
			Help: "Times that a model was found to be failing in this region, by reason: errors or stalled.",
		}, []string{"model", "reason"}),
		doubles: factory.NewCounter(prometheus.CounterOpts{
			Name: "rhumb_pool_double_releases_total",
			Help: "Times that a request released its pod slot more than once. Any increase indicates a bug.",
		}),
	}
	sweeper.Track(m.ejections, m.trips)
	return m
}

// claim counts a claim. Unknown model names are client input and must not
// become label values.
func (m *metrics) claim(model core.ModelName, refusal Refusal) {
	if refusal == UnknownModel {
		model = ""
	}
	m.claims.Get(labels[Refusal]{model, refusal}).Inc()
}
