package autotls

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

func newFailingGauge(r *prometheus.Registry) prometheus.Gauge {
	return promauto.With(r).NewGauge(prometheus.GaugeOpts{
		Name: "rhumb_acme_failing",
		Help: "1 while the daemon fails to obtain, renew or store its TLS certificate from the ACME authority, otherwise 0.",
	})
}
