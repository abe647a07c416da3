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
	// Memory is the most bytes that one model's queued requests may hold, with their bodies. Zero sets no limit.
	Memory int64
	// MaxWait is the default queue timeout, and LongestWait the most that a request may ask for.
	MaxWait, LongestWait time.Duration
	// StalledWait applies to a request without any timeout. That waits for up to LongestWait while its pods are
	// working, and for StalledWait while they are not.
	StalledWait time.Duration
	// Waits overrides MaxWait per model.
	Waits map[regions.ModelName]time.Duration
	// CurrentWaits, if not nil, replaces Waits with a map that can change between calls.
	CurrentWaits func() map[regions.ModelName]time.Duration
	// NewestFirst reports whether a model serves a key's newest request first, once that key has had requests queued for
	// a second. It never applies to low priority, and may be nil.
	NewestFirst func(regions.ModelName) bool
	// ShareByKey gives each key of a team a share of its own, in place of a part of the team's.
	ShareByKey bool
	// A queue starts to overflow (its requests should spill over) when its expected wait exceeds
	// OverflowAbove, and stops when the wait drops below OverflowBelow. It also overflows while more
	// than half full, or longer than 512. Requests of low priority count only for their own class.
	// A request always sees an overflow if its timeout is below OverflowAbove, or its wait so far is above.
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
//   - Bound: 10,000 queued requests per model, and Memory: 1 GiB, which holds as many with bodies of 50 KiB.
//   - MaxWait: none. LongestWait: 10 min, the timeout of common SDKs. StalledWait: 30 s, which interactive users
//     tolerate.
//   - OverflowAbove: 500 ms, over twice the longest RTT on Earth, so that spilling over is quicker
//     than waiting. OverflowBelow: 100 ms, a wait that users do not notice. The gap between the two
//     prevents flapping. A Try may spill over sooner to a region that it knows to be near.
//   - Poll: 50 ms. Polling is needed because a pod's slow start and a new spillover plan add
//     capacity without a call to Free.
func DefaultOptions() Options {
	return Options{
		Bound:         10_000,
		Memory:        1 << 30,
		StalledWait:   30 * time.Second,
		LongestWait:   10 * time.Minute,
		OverflowAbove: 500 * time.Millisecond,
		OverflowBelow: 100 * time.Millisecond,
		Poll:          50 * time.Millisecond,
	}
}

// WaitLimit returns how long a request may wait, whatever its pods do.
func (o *Options) WaitLimit(req regions.Request) time.Duration { return o.waitLimit(&req) }

func (o *Options) waitLimit(req *regions.Request) time.Duration {
	if limit, isSet := o.timeout(req); isSet {
		return limit
	}
	return o.StalledWait
}

// BusyWaitLimit returns how long a request may wait while its pods are working, or zero if it has a timeout.
func (o *Options) BusyWaitLimit(req regions.Request) time.Duration {
	if _, isSet := o.timeout(&req); isSet {
		return 0
	}
	return o.LongestWait
}

// timeout returns the queue timeout that the client or the operator has set.
func (o *Options) timeout(req *regions.Request) (limit time.Duration, isSet bool) {
	own, has := o.Waits[req.Model]
	if o.CurrentWaits != nil {
		own, has = o.CurrentWaits()[req.Model]
	}
	switch {
	case req.MaxWait > 0:
		return min(req.MaxWait, max(own, o.LongestWait)), true
	case has:
		return own, true
	default:
		return o.MaxWait, o.MaxWait != 0 || o.StalledWait == 0
	}
}
