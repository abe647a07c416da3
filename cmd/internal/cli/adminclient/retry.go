package adminclient

import (
	"context"
	"errors"
	"time"

	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// RetryConflicts calls try until it stops failing with a retryable error or wait elapses.
func RetryConflicts(ctx context.Context, wait time.Duration, try func() error) error {
	const pause = 500 * time.Millisecond
	end := time.Now().Add(wait)
	for {
		err := try()
		if !IsRetryable(err) || time.Now().Add(pause).After(end) {
			return err
		}
		if !wakeup.Sleep(ctx, pause) {
			return ctx.Err()
		}
	}
}

// HasStatus reports whether err is a daemon's response with the given status.
func HasStatus(err error, status int) bool {
	e, ok := errors.AsType[*StatusError](err)
	return ok && e.Status == status
}
