// Package rhumbtest provides test helpers shared by all packages.
package rhumbtest

import (
	"testing"
	"time"
)

// pollEvery is the polling interval of Eventually: short enough for loopback tests
// without occupying a core.
const pollEvery = 5 * time.Millisecond

// Eventually waits until cond returns true, and fails the test if that takes
// longer than the given timeout. Choose a generous timeout (seconds): its
// purpose is to catch a hang, not to assert speed.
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
