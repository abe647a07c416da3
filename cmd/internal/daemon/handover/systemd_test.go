package handover

import (
	"context"
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestFeedEndsAStalledProcess(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		var sent []string
		n := notifier{send: func(text string, _ *os.File) error {
			sent = append(sent, text)
			return nil
		}}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		began := time.Now()
		n.feed(ctx, 10*time.Second, func() error {
			if time.Since(began) >= time.Second {
				return errors.New("stalled")
			}
			return nil
		})
		const fed = "WATCHDOG=1\nWATCHDOG_USEC=10000000"
		if want := []string{fed, fed, "WATCHDOG=trigger"}; !slices.Equal(sent, want) {
			t.Errorf("sent %q, want %q", sent, want)
		}
	})
}

func TestPatienceGrowsWhileAProcessIsStarved(t *testing.T) {
	const limit = 10 * time.Second
	patience := nextPatience(limit, limit, 600*time.Millisecond)
	if patience != limit {
		t.Errorf("on a busy machine, the patience is %v", patience)
	}
	for _, took := range []time.Duration{2 * time.Second, 20 * time.Second, time.Second, 4 * time.Minute} {
		if took >= patience {
			t.Errorf("a pause of %v ended the process after %v", took, patience)
		}
		patience = nextPatience(limit, patience, took)
	}
	for range maxPatience / (limit / feedsPerLimit) {
		patience = nextPatience(limit, patience, limit/feedsPerLimit)
	}
	if patience != limit {
		t.Errorf("after the starvation, the patience is %v", patience)
	}
}
