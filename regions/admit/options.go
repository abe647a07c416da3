package admit

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/regions"
)

// Options configure [Lines] or an [Admission]. Start with [DefaultOptions].
type Options struct {
	// Bound is the maximum queue length per model. Zero disables queueing.
	Bound int
	// MaxWait is the default queue timeout, and LongestWait the most that a request may ask for.
	MaxWait, LongestWait time.Duration
	// Waits overrides MaxWait per model.
	Waits map[regions.ModelName]time.Duration
	// CurrentWaits, if not nil, replaces Waits with a map that can change between calls.
	CurrentWaits func() map[regions.ModelName]time.Duration
	// A queue starts to overflow (its requests should spill over) when its expected wait exceeds
	// OverflowAbove, and stops when the wait drops below OverflowBelow. It also overflows while more
	// than half full. A request always sees an overflow if its timeout is below OverflowAbove, or its wait so far is above.
	OverflowAbove, OverflowBelow time.Duration
	// Poll is the interval at which a queue is retried without a call to Free.
	Poll time.Duration
	// Rand returns a duration in [0, most) to jitter retry delays. The default uses math/rand/v2.
	Rand func(most time.Duration) time.Duration
	// Now is the Admission's clock. The default is time.Now.
	Now func() time.Time
	// Registry receives the Admission's metrics. It may be nil.
	Registry *prometheus.Registry
}

// DefaultOptions returns these defaults:
//
//   - Bound: 1024 queued requests per model. Sixteen pods of 64 slots run that many at once, so the
//     last request in a full queue waits about as long as one generation takes.
//   - MaxWait: 30 s, which interactive users tolerate. LongestWait: 10 min, after which
//     intermediate proxies give up.
//   - OverflowAbove: 500 ms, over twice the longest RTT on Earth, so that spilling over is quicker
//     than waiting. OverflowBelow: 100 ms, a wait that users do not notice. The gap between the two
//     prevents flapping.
//   - Poll: 50 ms. Polling is needed because a pod's slow start and a new spillover plan add
//     capacity without a call to Free.
func DefaultOptions() Options {
	return Options{
		Bound:         1024,
		MaxWait:       30 * time.Second,
		LongestWait:   10 * time.Minute,
		OverflowAbove: 500 * time.Millisecond,
		OverflowBelow: 100 * time.Millisecond,
		Poll:          50 * time.Millisecond,
	}
}

// WaitLimit returns how long a request may wait.
func (o *Options) WaitLimit(req regions.Request) time.Duration {
	own, has := o.Waits[req.Model]
	if o.CurrentWaits != nil {
		own, has = o.CurrentWaits()[req.Model]
	}
	switch {
	case req.MaxWait > 0:
		return min(req.MaxWait, max(own, o.LongestWait))
	case has:
		return own
	default:
		return o.MaxWait
	}
}
