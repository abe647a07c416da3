package usagefile

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

func newDroppedCounter(reg *prometheus.Registry) prometheus.Counter {
	return promauto.With(reg).NewCounter(prometheus.CounterOpts{
		Name: "rhumb_usage_records_dropped_total",
		Help: "Request records that were lost because the usage file could not be written for too long.",
	})
}

func newFailedCounter(reg *prometheus.Registry) prometheus.Counter {
	return promauto.With(reg).NewCounter(prometheus.CounterOpts{
		Name: "rhumb_usage_writes_failed_total",
		Help: "Writes of the usage file that failed or timed out. Their records wait in memory and are written later.",
	})
}
