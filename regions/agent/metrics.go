package agent

import (
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/rhumb-lb/rhumb/gossip/challenge"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/regions/agent/scale"
)

var demandDesc = prometheus.NewDesc(
	"rhumb_scale_demand_slots",
	"Slots that this region needs: its running, queued and recently rejected requests, plus the load that "+
		"goes to other regions for lack of pods here. A request counts as more than one slot if pods become full before all their "+
		"configured slots are in use. Divide by slots per pod to get the pods needed. At least 0.001 for 5 minutes after a request. Absent while unknown.",
	[]string{"model"}, nil,
)

var demandPodsDesc = prometheus.NewDesc(
	"rhumb_scale_demand_pods",
	"Pods that this region's demand would fill, at the pods' measured capacity; 0.5 for any demand before the first pod. "+
		"At least 0.001 for 5 minutes after a request. Absent while unknown.",
	[]string{"model"}, nil,
)

var lowPodsDesc = prometheus.NewDesc(
	"rhumb_scale_low_pods",
	"The part of rhumb_scale_demand_pods that is due to running, queued and spilled requests of low priority.",
	[]string{"model"}, nil,
)

var failoverPodsDesc = prometheus.NewDesc(
	"rhumb_scale_failover_pods",
	"Full pods that this region needs so that the fleet's load still fits after the loss of any one region. "+
		"Each agent reports the figure of its whole region. Absent while no director sends it.",
	[]string{"model"}, nil,
)

// demand is the Prometheus collector for the autoscaling metrics. It omits the series while demand
// is unknown, so that an autoscaler keeps the current replica count.
type demand struct {
	facts func() *scale.Facts
	now   func() time.Time
}

// Describe implements prometheus.Collector.
func (d *demand) Describe(to chan<- *prometheus.Desc) {
	to <- demandDesc
	to <- demandPodsDesc
	to <- lowPodsDesc
	to <- failoverPodsDesc
}

// Collect implements prometheus.Collector.
func (d *demand) Collect(to chan<- prometheus.Metric) {
	facts := d.facts()
	all, err := scale.Demand(facts, d.now())
	if err != nil {
		return // an invalid metric would fail the whole scrape
	}
	for _, s := range all {
		to <- prometheus.MustNewConstMetric(demandDesc, prometheus.GaugeValue, float64(s.Demand)/1000, string(s.Model))
	}
	for _, m := range facts.Models {
		to <- prometheus.MustNewConstMetric(demandPodsDesc, prometheus.GaugeValue, m.PodsOrFirst(), string(m.Name))
		to <- prometheus.MustNewConstMetric(lowPodsDesc, prometheus.GaugeValue, m.LowPods(), string(m.Name))
		if pods, known := m.FailoverPods(); known {
			to <- prometheus.MustNewConstMetric(failoverPodsDesc, prometheus.GaugeValue, pods, string(m.Name))
		}
	}
}

// newStatusProbeCounter registers the counter of incoming status probes.
func newStatusProbeCounter(r prometheus.Registerer) *prometheus.CounterVec {
	return promauto.With(r).NewCounterVec(prometheus.CounterOpts{
		Name: "rhumb_agent_status_questions_total",
		Help: "Status probes from directors, by result: answered, malformed, refused, elsewhere " +
			"(meant for another region), repeated (a reused nonce), too-many (rate-limited) or failed.",
	}, []string{"result"})
}

// resultOf returns the metric label for the result of a status probe.
func resultOf(err error) string {
	for _, x := range []struct {
		is   error
		name string
	}{
		{nil, "answered"}, {challenge.ErrMalformed, "malformed"}, {challenge.ErrElsewhere, "elsewhere"}, {challenge.ErrRepeated, "repeated"},
		{challenge.ErrTooMany, "too-many"}, {fleet.ErrRefused, "refused"},
	} {
		if errors.Is(err, x.is) {
			return x.name
		}
	}
	return "failed"
}

var (
	infoDesc = prometheus.NewDesc("rhumb_agent_info",
		"Always 1, labeled with the agent's region. Join on job and instance to group other metrics by region.",
		[]string{"region"}, nil)
	drainingDesc = prometheus.NewDesc("rhumb_agent_draining",
		"1 while an operator has drained the agent or its region, and 0 otherwise.", []string{"region"}, nil)
	podsDesc = prometheus.NewDesc("rhumb_agent_pods",
		"Pods of a model, by state: ready, warming, ejected, draining or gone. Ready and warming pods take requests. "+
			"Each agent reports all pods of its region.", []string{"region", "model", "state"}, nil)
	slotsDesc = prometheus.NewDesc("rhumb_agent_slots",
		"Slots of the pods that take requests for a model. Each agent reports all slots of its region.",
		[]string{"region", "model"}, nil)
	queuedDesc = prometheus.NewDesc("rhumb_agent_queued_requests",
		"Requests that are waiting for a slot in this agent's queue.", []string{"region", "model"}, nil)
	cacheTokensDesc = prometheus.NewDesc("rhumb_agent_cache_tokens",
		"Size of the prefix caches of the pods that take requests for a model. Each agent reports its whole region. Absent while unknown.",
		[]string{"region", "model"}, nil)
	contextTokensDesc = prometheus.NewDesc("rhumb_agent_context_tokens",
		"Estimated tokens that active conversations of 8,000 tokens or more need in the caches, also between their turns. "+
			"Each agent reports its whole region. Absent while the caches' size is unknown.", []string{"region", "model"}, nil)
	heldBackDesc = prometheus.NewDesc("rhumb_agent_held_back_requests",
		"Requests that are waiting at this agent for room in a cache. Absent while the caches' size is unknown.",
		[]string{"region", "model"}, nil)
)

// regionMetrics is the Prometheus collector for the state of the agent's region. It reads that state
// at scrape time, so that a removed model leaves no series behind.
type regionMetrics struct{ agent *Agent }

// Describe implements prometheus.Collector.
func (regionMetrics) Describe(to chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{infoDesc, drainingDesc, podsDesc, slotsDesc, queuedDesc, cacheTokensDesc, contextTokensDesc, heldBackDesc} {
		to <- d
	}
}

// Collect implements prometheus.Collector.
func (r regionMetrics) Collect(to chan<- prometheus.Metric) {
	a := r.agent
	gauge := func(d *prometheus.Desc, value float64, labels ...string) {
		labels = append([]string{string(a.opts.Region)}, labels...)
		// Skip a model whose name is not valid UTF-8 instead of failing the whole scrape.
		if m, err := prometheus.NewConstMetric(d, prometheus.GaugeValue, value, labels...); err == nil {
			to <- m
		}
	}
	gauge(infoDesc, 1)
	draining := 0.0
	if a.drainedBy().Draining {
		draining = 1
	}
	gauge(drainingDesc, draining)
	for _, m := range a.modelStatuses(a.opts.Now()) {
		model := string(m.Name)
		gauge(slotsDesc, float64(m.Slots)/1000, model)
		gauge(queuedDesc, float64(m.Queued), model)
		gauge(podsDesc, float64(m.Pods.Ready), model, "ready")
		gauge(podsDesc, float64(m.Pods.Warming), model, "warming")
		gauge(podsDesc, float64(m.Pods.Ejected), model, "ejected")
		gauge(podsDesc, float64(m.Pods.Draining), model, "draining")
		gauge(podsDesc, float64(m.Pods.Gone), model, "gone")
		if m.CacheTokens > 0 {
			gauge(cacheTokensDesc, float64(m.CacheTokens), model)
			gauge(heldBackDesc, float64(m.HeldBack), model)
		}
		if m.CacheTokens > 0 || m.ContextTokens > 0 {
			gauge(contextTokensDesc, float64(m.ContextTokens), model)
		}
	}
}
