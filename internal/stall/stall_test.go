package stall

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestSlowOperationSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		got, err := Get(new(Disk), func() (int, error) {
			<-time.After(DiskTimeout - time.Millisecond)
			return 7, io.EOF
		})
		if got != 7 || !errors.Is(err, io.EOF) {
			t.Errorf("got %d, %v; want the operation's results", got, err)
		}
	})
}

func TestHungOperationDelaysOneCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var disk Disk
		started := make(chan struct{}, 10)
		recovered := make(chan struct{})
		write := func() error {
			started <- struct{}{}
			<-recovered
			return nil
		}
		start := time.Now()
		for range 3 {
			if err := disk.Do(write); !errors.Is(err, ErrDisk) {
				t.Errorf("got %v from a hung disk", err)
			}
		}
		if took := time.Since(start); took != DiskTimeout || len(started) != 1 {
			t.Errorf("three calls took %v and started %d operations, want %v and 1", took, len(started), DiskTimeout)
		}
		close(recovered)
		synctest.Wait()
		if err := disk.Do(write); err != nil {
			t.Errorf("got %v after the disk recovered", err)
		}
	})
}

func TestWatchdog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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
	})
}
