package dnssec

import "github.com/prometheus/client_golang/prometheus"

// Metrics count signatures.
type Metrics struct {
	made, missed map[bool]prometheus.Counter // by whether the name is transient
	vecs         []prometheus.Collector
}

// NewMetrics returns counters to be registered.
func NewMetrics() *Metrics {
	made := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "rhumb_dns_signatures_total", Help: "DNSSEC signatures generated, by kind of name: zone for existing names, other for nonexistent names, wildcard matches and uncacheable answers.",
	}, []string{"names"})
	missed := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "rhumb_dns_signatures_refused_total", Help: "Record sets not signed because the signing rate limit was reached. The reply was SERVFAIL or a previously signed answer.",
	}, []string{"names"})
	byTransient := func(vec *prometheus.CounterVec) map[bool]prometheus.Counter {
		return map[bool]prometheus.Counter{false: vec.WithLabelValues("zone"), true: vec.WithLabelValues("other")}
	}
	return &Metrics{made: byTransient(made), missed: byTransient(missed), vecs: []prometheus.Collector{made, missed}}
}

// Collectors returns the collectors to register.
func (m *Metrics) Collectors() []prometheus.Collector { return m.vecs }

func (m *Metrics) signed(transient bool, n int) { m.made[transient].Add(float64(n)) }

func (m *Metrics) refused(transient bool) { m.missed[transient].Inc() }
