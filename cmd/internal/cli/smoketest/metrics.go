package smoketest

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/prometheus/client_golang/prometheus/push"
)

// Export publishes the results as Prometheus metrics to a Pushgateway URL or a node exporter text
// file, replacing all earlier results.
func (all Results) Export(ctx context.Context, to string) error {
	var err error
	r := all.metrics(time.Now())
	if strings.HasPrefix(to, "http://") || strings.HasPrefix(to, "https://") {
		err = push.New(to, "rhumb_check").Gatherer(r).PushContext(ctx)
	} else {
		err = prometheus.WriteToTextfile(to, r)
	}
	if err != nil {
		return fmt.Errorf("export results to Prometheus: %w", err)
	}
	return nil
}

func (all Results) metrics(now time.Time) *prometheus.Registry {
	r := prometheus.NewRegistry()
	ok := promauto.With(r).NewGaugeVec(prometheus.GaugeOpts{
		Name: "rhumb_check_ok", Help: "Whether the last test request from rhumb check regions succeeded."}, []string{"region", "model"})
	took := promauto.With(r).NewGaugeVec(prometheus.GaugeOpts{
		Name: "rhumb_check_seconds", Help: "Duration of the last test request from rhumb check regions."}, []string{"region", "model"})
	spilled := promauto.With(r).NewGaugeVec(prometheus.GaugeOpts{
		Name: "rhumb_check_spilled", Help: "Whether another region answered the last test request from rhumb check regions."}, []string{"region", "model"})
	at := promauto.With(r).NewGauge(prometheus.GaugeOpts{
		Name: "rhumb_check_timestamp_seconds", Help: "Unix time of the last run of rhumb check regions."})
	at.Set(float64(now.Unix()))
	for _, t := range all {
		if t.Skipped != "" {
			continue
		}
		if spilled.WithLabelValues(t.Region, t.Model).Set(0); t.Spilled() {
			spilled.WithLabelValues(t.Region, t.Model).Set(1)
		}
		took.WithLabelValues(t.Region, t.Model).Set(t.All / 1000)
		answered := 0.0
		if t.Failed == "" {
			answered = 1
		}
		ok.WithLabelValues(t.Region, t.Model).Set(answered)
	}
	return r
}
