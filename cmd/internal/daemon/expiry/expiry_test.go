package expiry

import (
	"context"
	"crypto/x509"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestMonitor(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		var m Monitor
		issue := func() time.Time {
			c := &x509.Certificate{NotBefore: time.Now(), NotAfter: time.Now().Add(12 * time.Hour)}
			m.Set([]Certificate{{Name: "member", Certificate: c}})
			return c.NotAfter
		}
		// runFor returns the number of warnings and errors logged in the given time.
		runFor := func(d time.Duration) [2]int {
			var log strings.Builder
			ctx, cancel := context.WithTimeout(t.Context(), d)
			defer cancel()
			if err := m.Run(ctx, slog.New(slog.NewTextHandler(&log, nil))); err != nil {
				t.Fatal(err)
			}
			return [2]int{strings.Count(log.String(), "expires soon"), strings.Count(log.String(), "has expired")}
		}
		issue()
		if got := runFor(12*time.Hour + 150*time.Second); got != [2]int{3, 2} {
			t.Errorf("got %v warnings and errors, want one for each of the last 3 hours, then one for each of 2 minutes", got)
		}
		expires := issue()
		if got := runFor(time.Hour); got != [2]int{} {
			t.Errorf("got %v warnings and errors after the renewal", got)
		}
		registry := prometheus.NewRegistry()
		registry.MustRegister(&m)
		families, err := registry.Gather()
		if err != nil || families[0].GetMetric()[0].GetGauge().GetValue() != float64(expires.Unix()) {
			t.Errorf("got %v, %v; want the time %d", families, err, expires.Unix())
		}
	})
}
