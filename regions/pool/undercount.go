package pool

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// A server's gauge of running requests may cover only some of its GPUs. A limit that was learned from such a gauge would
// leave the other GPUs idle, so this file detects such gauges and ignores them.

const (
	// undercountPeriod is how far an engine's gauge of running requests may lag. To detect a gauge that counts too few, the
	// gauge is therefore compared with the lowest number of streams that were producing tokens in the current and the
	// previous period of this length.
	undercountPeriod = time.Second

	// A gauge of running requests is ignored if it misses more than 1/undercountTolerance of the streams that were producing
	// tokens. A smaller gap is normal: the engine may have preempted some streams, or have finished a stream that its client
	// is slow to read.
	undercountTolerance = 4
)

// fewestStreams tracks the lowest number of a backend's streams that were producing tokens at once, in the current and the
// previous undercountPeriod. A gauge of running requests that is far below that number is ignored.
type fewestStreams struct {
	current, previous int
	began             time.Time // when the current period began
}

func (f *fewestStreams) note(streaming int) { f.current = min(f.current, streaming) }

// recent returns the lowest number of streams in the current and the previous period. If a new period is due, recent begins
// it with streaming, the present number.
func (f *fewestStreams) recent(now time.Time, streaming int) int {
	if now.Sub(f.began) >= undercountPeriod {
		*f = fewestStreams{current: streaming, previous: f.current, began: now}
	}
	return min(f.current, f.previous)
}

// withoutUndercount returns the pod's report f, with its counts of requests marked as unknown if the engine evidently runs
// more requests than f says.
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
