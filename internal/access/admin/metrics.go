package admin

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// Register exports the watchdog's state.
func (w *Watchdog) Register(registry *prometheus.Registry) {
	promauto.With(registry).NewGaugeFunc(prometheus.GaugeOpts{
		Name: "rhumb_main_loop_stalled",
		Help: "1 if an agent's status loop or a director's planning loop has not advanced for 10 s.",
	}, func() float64 {
		if w.Check() != nil {
			return 1
		}
		return 0
	})
}
