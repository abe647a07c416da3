// Package wakeup helps background loops to wait and to be woken.
package wakeup

import (
	"context"
	"time"
)

// Notify signals c without blocking. With a buffer of one, signals that arrive while the receiver is busy count as one.
func Notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Sleep waits for d or until ctx ends, and reports whether ctx is still active.
func Sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	}
	return ctx.Err() == nil
}

// Poll calls check at each interval until it succeeds or limit has passed, and returns its last result.
func Poll(ctx context.Context, interval, limit time.Duration, check func() error) (err error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for range Every(ctx, interval) {
		if err = check(); err == nil {
			break
		}
	}
	return err
}
