package dnssec

import "github.com/prometheus/client_golang/prometheus"

// Metrics count signatures.
type Metrics struct {
	made, missed [2]prometheus.Counter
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
	m := &Metrics{vecs: []prometheus.Collector{made, missed}}
	for i, names := range []string{"zone", "other"} {
		m.made[i], m.missed[i] = made.WithLabelValues(names), missed.WithLabelValues(names)
	}
	return m
}

// Collectors returns the collectors to register.
func (m *Metrics) Collectors() []prometheus.Collector { return m.vecs }

func index(transient bool) int {
	if transient {
		return 1
	}
	return 0
}

func (m *Metrics) signed(transient bool, n int) { m.made[index(transient)].Add(float64(n)) }

func (m *Metrics) refused(transient bool) { m.missed[index(transient)].Inc() }
