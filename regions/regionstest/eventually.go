// Package regionstest provides test helpers shared by all packages.
package regionstest

import (
	"testing"
	"time"
)

// pollEvery is the polling interval of Eventually: short enough for loopback tests
// without occupying a core.
const pollEvery = 5 * time.Millisecond

// Eventually waits until cond holds and fails the test if it does not within
// the given time. Choose within generously (seconds): it bounds a hang, it does
// not assert speed.
func Eventually(tb testing.TB, within time.Duration, cond func() bool, what string) {
	tb.Helper()
	deadline := time.NewTimer(within)
	defer deadline.Stop()
	tick := time.NewTicker(pollEvery)
	defer tick.Stop()
	for !cond() {
		select {
		case <-deadline.C:
			tb.Fatalf("timed out after %v waiting for: %s", within, what)
		case <-tick.C:
		}
	}
}
