package admin

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// stalledAfter is the number of seconds without progress after which a loop has stalled. The daemons' loops
// advance at least twice a second, and their longest step, a plan for the largest fleet, takes about a second.
const stalledAfter = 15

// Watchdog detects a loop that has stopped advancing. It counts its own ticks instead of reading a clock, so
// time in which the whole process was suspended or got no CPU does not count, and neither does the time
// before [Watchdog.Run]. The zero value is ready for use, and is safe for concurrent use.
type Watchdog struct {
	idleTicks atomic.Int64
}

// Advance records that the loop has completed a step.
func (w *Watchdog) Advance() { w.idleTicks.Store(0) }

// Check returns an error if the loop has stalled.
func (w *Watchdog) Check() error {
	if idle := w.idleTicks.Load(); idle >= stalledAfter {
		return fmt.Errorf("the main loop has not advanced for %d s; restart the daemon", idle)
	}
	return nil
}

// Run watches the loop until ctx is canceled, and logs the start of each stall. It always returns nil.
func (w *Watchdog) Run(ctx context.Context, log *slog.Logger) error {
	for wakeup.Sleep(ctx, time.Second) {
		if w.idleTicks.Add(1) == stalledAfter {
			log.Error("the main loop has stalled; send SIGQUIT to print all stacks and exit", "seconds", stalledAfter)
		}
	}
	return nil
}
