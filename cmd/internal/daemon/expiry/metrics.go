package expiry

import "github.com/prometheus/client_golang/prometheus"

var expiryDesc = prometheus.NewDesc("rhumb_certificate_expiry_timestamp_seconds",
	"Time at which a certificate in use expires, in seconds since the Unix epoch: member (this daemon's fleet certificate), "+
		"ca (the fleet's CA), or the TLS certificate of a listener (gateway, redirect, admin).", []string{"certificate"}, nil)

var lifetimeDesc = prometheus.NewDesc("rhumb_certificate_lifetime_seconds",
	"Length of the validity period of a certificate in use.", []string{"certificate"}, nil)

// Describe implements prometheus.Collector.
func (m *Monitor) Describe(to chan<- *prometheus.Desc) {
	to <- expiryDesc
	to <- lifetimeDesc
}

// Collect implements prometheus.Collector.
func (m *Monitor) Collect(to chan<- prometheus.Metric) {
	for _, c := range m.certificates() {
		to <- prometheus.MustNewConstMetric(expiryDesc, prometheus.GaugeValue, float64(c.NotAfter.Unix()), c.Name)
		to <- prometheus.MustNewConstMetric(lifetimeDesc, prometheus.GaugeValue, c.NotAfter.Sub(c.NotBefore).Seconds(), c.Name)
	}
}
