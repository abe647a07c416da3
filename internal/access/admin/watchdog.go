package admin

import (
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"runtime/pprof"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// stalledAfter is the number of seconds without progress after which a loop has stalled. The daemons' loops
// advance at least twice a second, and their longest step, a plan for the largest fleet, takes about a second.
const stalledAfter = 10

// punctual is the delay below which a tick shows that the process has the CPU time that it needs.
const punctual = 50 * time.Millisecond

// Watchdog detects a loop that has stopped advancing. It counts only its own punctual ticks, so
// time in which the whole process was suspended or short of CPU time does not count, and neither does the time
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
	for began := time.Now(); wakeup.Sleep(ctx, time.Second); began = time.Now() {
		runtime.Gosched() // a timer's goroutine runs first, but the loop waits behind all others
		w.tick(time.Since(began)-time.Second, log)
	}
	return nil
}

func (w *Watchdog) tick(delay time.Duration, log *slog.Logger) {
	if delay < punctual && w.idleTicks.Add(1) == stalledAfter {
		var stacks strings.Builder
		_ = pprof.Lookup("goroutine").WriteTo(&stacks, 1) // this form has no arguments, which may be secrets
		log.Error("the main loop has stalled; keep these stacks for a bug report", "seconds", stalledAfter, "stacks", stacks.String())
	}
}
