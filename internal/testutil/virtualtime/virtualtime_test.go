package virtualtime

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// With synctest.Test in its place, this test crashes the race detector of Go 1.26.
func TestConcurrentTimersThatAreDue(t *testing.T) {
	const goroutines, timers = 8, 5000
	Test(t, func(t *testing.T) {
		var fired atomic.Int64
		var all sync.WaitGroup
		for range goroutines {
			all.Go(func() {
				for range timers {
					<-time.After(0)
					fired.Add(1)
				}
			})
		}
		all.Wait()
		if got := fired.Load(); got != goroutines*timers {
			t.Errorf("%d timers fired, want %d", got, goroutines*timers)
		}
	})
}

func TestProcessorsReturnAfterTheLastBubble(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(3))
	var c bubbleCount
	c.enter()
	c.enter()
	c.leave()
	if got := runtime.GOMAXPROCS(0); got != 1 {
		t.Errorf("%d processors while a bubble runs, want 1", got)
	}
	c.leave()
	if got := runtime.GOMAXPROCS(0); got != 3 {
		t.Errorf("%d processors after the last bubble, want 3", got)
	}
}
