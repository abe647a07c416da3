package shadow

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// metrics are the shadow mode metrics. Region labels also take the value [Other].
type metrics struct {
	share     *prometheus.GaugeVec
	change    *prometheus.GaugeVec
	questions *prometheus.CounterVec
}

func newMetrics(r *prometheus.Registry) *metrics {
	factory := promauto.With(r)
	return &metrics{
		share: factory.NewGaugeVec(prometheus.GaugeOpts{
			Name: "rhumb_shadow_share_ratio",
			Help: "Fraction of clients by the region that the existing DNS service returns (today) and the one this director would return, weighted by population or recent requests.",
		}, []string{"by", "today", "would"}),
		change: factory.NewGaugeVec(prometheus.GaugeOpts{
			Name: "rhumb_shadow_rtt_change_seconds",
			Help: "Change in mean client RTT if this director replaced the existing DNS service, weighted by population or recent requests.",
		}, []string{"by"}),
		questions: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "rhumb_shadow_questions_total", Help: "Client networks looked up in the existing DNS service, by result: answered, silence (no response).",
		}, []string{"result"}),
	}
}

// update publishes the results of a comparison.
func (m *metrics) update(a *Answers, by map[string]Sum) {
	m.share.Reset()
	m.change.Reset()
	for weight, s := range by {
		m.change.WithLabelValues(weight).Set(s.Change / 1000)
		for i := range a.Pairs {
			p := &a.Pairs[i]
			m.share.WithLabelValues(weight, p.Today, p.Would).Set(weights[weight](p))
		}
	}
	all := 0
	for _, c := range a.Cells {
		all += len(c.Networks)
	}
	m.questions.WithLabelValues("answered").Add(float64(all - a.Unanswered))
	m.questions.WithLabelValues("silence").Add(float64(a.Unanswered))
}
