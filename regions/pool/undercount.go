package pool

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// A server's gauge of running requests may cover only some of its GPUs. A limit that was learned from it would leave the others idle.

const (
	// A gauge may lag by undercountPeriod, so it is compared with the fewest streams that had tokens in the last one or two such periods.
	undercountPeriod = time.Second

	// A gauge undercounts if it lacks over 1/undercountTolerance of those streams. An engine may have preempted some, or have finished
	// a stream that its client is slow to read.
	undercountTolerance = 4
)

// fewestStreams follows the lowest number of a backend's streams that were producing tokens.
type fewestStreams struct {
	current, previous int
	began             time.Time // of the current period
}

func (f *fewestStreams) note(streaming int) { f.current = min(f.current, streaming) }

// recent returns the lowest number, and begins a new period if that is due.
func (f *fewestStreams) recent(now time.Time, streaming int) int {
	if now.Sub(f.began) >= undercountPeriod {
		*f = fewestStreams{current: streaming, previous: f.current, began: now}
	}
	return min(f.current, f.previous)
}

// withoutUndercount removes a report's counts of requests if the engine runs more than it says.
func (b *backend) withoutUndercount(now time.Time, f regions.Facts) regions.Facts {
	if f.Active < 0 || f.Batch > 0 || b.workers != nil {
		return f
	}
	producing := b.fewestStreams.recent(now, b.streaming)
	if f.Active < producing-max(1, producing/undercountTolerance) {
		f.Active = -1
		f.Waiting = -1
	}
	return f
}
