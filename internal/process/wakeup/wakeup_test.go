package wakeup

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestNotifyDoesNotBlock(t *testing.T) {
	c := make(chan struct{}, 1)
	Notify(c)
	Notify(c)
	if len(c) != 1 {
		t.Errorf("got %d signals, want 1", len(c))
	}
}

func TestSleepEndsWithItsContext(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		if !Sleep(ctx, 2*time.Second) || time.Since(began) != 2*time.Second {
			t.Errorf("the first sleep was interrupted, or ended at %v", time.Since(began))
		}
		if Sleep(ctx, 2*time.Second) || time.Since(began) != 3*time.Second {
			t.Errorf("the second sleep was not interrupted, or ended at %v", time.Since(began))
		}
		if Sleep(ctx, 0) {
			t.Error("an ended context is reported as active")
		}
	})
}

func TestPollEndsWithSuccessOrItsLimit(t *testing.T) {
	for failures, want := range map[int]time.Duration{0: 0, 2: 4 * time.Second, 3: 5 * time.Second} {
		virtualtime.Test(t, func(t *testing.T) {
			began, calls := time.Now(), 0
			err := Poll(t.Context(), 2*time.Second, 5*time.Second, func() error {
				if calls++; calls <= failures {
					return errors.ErrUnsupported
				}
				return nil
			})
			if took := time.Since(began); took != want || errors.Is(err, errors.ErrUnsupported) != (failures == 3) {
				t.Errorf("%d failures: got %v after %s, want %s", failures, err, took, want)
			}
		})
	}
}
