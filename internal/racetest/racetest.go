// Package racetest keeps slow tests out of routine runs of the race detector.
package racetest

import (
	"os"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/virtualtime"
)

// SkipSlow skips a test under the race detector, except in make race-all. reason says why little is lost by that.
func SkipSlow(t *testing.T, reason string) {
	t.Helper()
	if virtualtime.Raced && os.Getenv("RHUMB_TEST_RACE_ALL") == "" {
		t.Skip("left to make race-all:", reason)
	}
}
