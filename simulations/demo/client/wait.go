package client

import (
	"context"
	"fmt"
	"time"

	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

const (
	// PollEvery is the polling interval of [Until] and [Client.Failover].
	PollEvery = 50 * time.Millisecond

	// Patience is the timeout for [Until] and for a failover. It is several times as long as either
	// normally takes, so that tests pass on slow machines. Tests print the actual durations but do
	// not check them.
	Patience = 20 * time.Second
)

// Until calls cond every 50 ms until it returns nil. After 20 s, or when ctx is canceled,
// it returns cond's last error.
func Until(ctx context.Context, cond func() error) error {
	if err := wakeup.Poll(ctx, PollEvery, Patience, cond); err != nil {
		return fmt.Errorf("condition not met within %v: %w", Patience, err)
	}
	return nil
}

// Pause sleeps for d or until ctx is canceled.
func Pause(ctx context.Context, d time.Duration) { wakeup.Sleep(ctx, d) }
