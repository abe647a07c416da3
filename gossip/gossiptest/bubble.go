package gossiptest

import (
	"testing"

	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

// Raced reports whether the race detector is enabled.
const Raced = virtualtime.Raced

// InBubble runs f in virtual time using [testing/synctest.Test]. Under the race detector, GOMAXPROCS is 1 meanwhile.
func InBubble(t *testing.T, f func(t *testing.T)) {
	t.Helper()
	virtualtime.Test(t, f)
}
