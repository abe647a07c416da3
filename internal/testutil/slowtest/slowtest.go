// Package slowtest keeps slow tests out of routine runs of the race detector, and skips or shortens them in the local make test.
package slowtest

import (
	"os"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

// SkipShort skips a test under go test -short, which make test uses outside CI. reason says why the test is slow.
func SkipShort(tb testing.TB, reason string) {
	tb.Helper()
	if testing.Short() {
		tb.Skip("left to make check and CI:", reason)
	}
}

// SkipSlow is like [SkipShort], and also skips a test under the race detector, except in make race-all.
// reason says why little is lost by that.
func SkipSlow(t *testing.T, reason string) {
	t.Helper()
	SkipShort(t, reason)
	if virtualtime.Raced && os.Getenv("RHUMB_TEST_RACE_ALL") == "" {
		t.Skip("left to make race-all:", reason)
	}
}

// Seeds returns how many of all seeds to run: one with go test -short, which make test uses outside CI. It does not suit a
// test whose bound applies to a sum or a mean over its seeds.
func Seeds(all uint64) uint64 {
	if testing.Short() {
		return min(all, 1)
	}
	return all
}
