package metricseries

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
)

// rig has one model with a counter, a histogram and a gauge, and one key.
type rig struct {
	requests *prometheus.CounterVec
	took     *prometheus.HistogramVec
	inFlight *prometheus.GaugeVec
	removed  map[string]bool
}

func TestWhenSeriesEnd(t *testing.T) {
	remove := func(r *rig) { r.removed["sql"] = true }
	revoke := func(r *rig) { r.removed["alice"] = true }
	restore := func(r *rig) { clear(r.removed) }
	count := func(r *rig) { r.requests.WithLabelValues("sql", "alice").Inc() }
	observe := func(r *rig) { r.took.WithLabelValues("sql").Observe(1) }
	begin := func(r *rig) { r.inFlight.WithLabelValues("sql").Inc() }
	finish := func(r *rig) { r.inFlight.WithLabelValues("sql").Dec() }
	type events map[int]func(*rig) // by second
	for name, c := range map[string]struct {
		events       events
		endsAt, left int
	}{
		"idle":                 {events{}, 0, 3},
		"removed":              {events{10: remove}, 80, 0},
		"revoked":              {events{10: revoke}, 80, 2},
		"revoked, and removed": {events{10: revoke, 50: remove}, 120, 0},
		"back in time":         {events{10: remove, 80: restore}, 0, 3},
		"removed again":        {events{10: remove, 50: restore, 60: remove}, 130, 0},
		"late count":           {events{10: remove, 80: count}, 150, 0},
		"late observation":     {events{10: remove, 80: observe}, 150, 0},
		"long request":         {events{0: begin, 10: remove, 300: finish}, 370, 0},
	} {
		t.Run(name, func(t *testing.T) {
			r := &rig{
				requests: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "requests"}, []string{ModelLabel, KeyLabel}),
				took:     prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "took"}, []string{ModelLabel}),
				inFlight: prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "in_flight"}, []string{ModelLabel}),
				removed:  map[string]bool{},
			}
			for _, step := range []func(*rig){begin, count, observe, finish} {
				step(r)
			}
			registry := prometheus.NewRegistry()
			SweeperOf(registry).Track(r.requests, r.took, r.inFlight)
			s := SweeperOf(registry)
			for _, label := range []string{ModelLabel, KeyLabel} {
				s.Define(label, func(name string) bool { return !r.removed[name] })
			}
			var second, endedAt int
			s.OnEnd(func(Ended) { endedAt = second })
			for ; second < 600; second += 10 {
				if event := c.events[second]; event != nil {
					event(r)
				}
				s.Sweep(time.Unix(int64(second), 0))
			}
			left := len(collect(r.requests)) + len(collect(r.took)) + len(collect(r.inFlight))
			if endedAt != c.endsAt || left != c.left {
				t.Errorf("%d series are left after second %d, want %d after second %d", left, endedAt, c.left, c.endsAt)
			}
			if counted := int(testutil.ToFloat64(s.removed)); counted != 3-left || len(s.orphans) > 0 {
				t.Errorf("%d series were counted as removed, and %d are still watched", counted, len(s.orphans))
			}
		})
	}
}
