package admin

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestWatchdog(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		var w Watchdog
		registry := prometheus.NewRegistry()
		w.Register(registry)
		expect := func(when string, stalled float64) {
			t.Helper()
			synctest.Wait()
			if metric := testutil.ToFloat64(registry); metric != stalled || (w.Check() != nil) != (stalled == 1) {
				t.Errorf("%s: the metric is %v and the check returns %v, want %v", when, metric, w.Check(), stalled)
			}
		}
		<-time.After(time.Hour)
		expect("during a slow start", 0)

		var log strings.Builder
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go func() { _ = w.Run(ctx, slog.New(slog.NewTextHandler(&log, nil))) }()
		for range 3 {
			<-time.After((stalledAfter - 1) * time.Second)
			expect("during a slow step", 0)
			w.Advance()
		}
		<-time.After(time.Minute)
		expect("during a stall", 1)
		w.Advance()
		expect("after the stall", 0)
		if lines := strings.Count(log.String(), "\n"); lines != 1 {
			t.Errorf("logged %d lines, want 1", lines)
		}
		if !strings.Contains(log.String(), "admin.TestWatchdog") {
			t.Errorf("the log lacks the stacks: %s", &log)
		}
	})
}

func TestWatchdogLeavesAStarvedProcessAlone(t *testing.T) {
	var w Watchdog
	for range 600 {
		w.tick(punctual, slog.New(slog.DiscardHandler))
	}
	if err := w.Check(); err != nil {
		t.Error(err)
	}
}
