package gossiptest

import (
	"runtime"
	"testing"
	"testing/synctest"
)

// InBubble runs f in virtual time using [synctest.Test].
//
// Under the race detector it sets GOMAXPROCS to 1, because concurrent zero-duration timers in
// a bubble can crash the detector (golang/go#78156, open as of Go 1.26). Detection is based on
// happens-before order and still works on one processor.
func InBubble(t *testing.T, f func(t *testing.T)) {
	t.Helper()
	if Raced {
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	}
	synctest.Test(t, f)
}
