// Package virtualtime runs tests in virtual time.
package virtualtime

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
)

// Test runs f in a bubble, like [synctest.Test].
//
// Under the race detector, the process uses one processor while any bubble runs. In Go 1.26, a bubble's timers share one
// context of the detector, which crashes if two processors run them at once (golang/go#78156, fixed in Go 1.27). Races
// are found by happens-before order, for which one processor is enough.
//
// Avoid [testing.T.Parallel] in a package that also has tests in real time: they would share that processor.
func Test(t *testing.T, f func(t *testing.T)) {
	t.Helper()
	if Raced {
		bubbles.enter()
		defer bubbles.leave()
	}
	synctest.Test(t, f) //nolint:forbidigo // the one call
}

var bubbles bubbleCount

// bubbleCount keeps GOMAXPROCS at 1 from the first enter to the last leave.
type bubbleCount struct {
	mu         sync.Mutex
	running    int
	processors int // GOMAXPROCS before the first enter
}

func (c *bubbleCount) enter() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running == 0 {
		c.processors = runtime.GOMAXPROCS(1)
	}
	c.running++
}

func (c *bubbleCount) leave() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.running--
	if c.running == 0 {
		runtime.GOMAXPROCS(c.processors)
	}
}
