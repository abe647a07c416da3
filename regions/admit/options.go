package admit

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/regions"
)

// Options configure [Lines] or an [Admission]. Start with [DefaultOptions].
type Options struct {
	// Bound is how many requests of a model may wait; none does with 0.
	Bound int
	// MaxWait is how long a request waits that does not say, and LongestWait the
	// longest that one may ask for.
	MaxWait, LongestWait time.Duration
	// Waits is MaxWait for those models that have their own.
	Waits map[regions.ModelName]time.Duration
	// CurrentWaits, if not nil, replaces Waits with a map that can change between calls.
	CurrentWaits func() map[regions.ModelName]time.Duration
	// A line overflows when a newcomer would wait for longer than OverflowAbove, until
	// that is less than OverflowBelow, and while it is more than half full. For a request that
	// waits for less than OverflowAbove it always does.
	OverflowAbove, OverflowBelow time.Duration
	// Poll is how often places are tried for without being told that one is free.
	Poll time.Duration
	// Rand gives a random duration from zero to below most, by which those that are
	// refused together are told to come back apart; that of math/rand/v2 if nil.
	Rand func(most time.Duration) time.Duration
	// Now is an Admission's clock; the system's if nil.
	Now func() time.Time
	// Registry gets the metrics of an Admission. Nil keeps them to it.
	Registry *prometheus.Registry
}

// DefaultOptions are argued one by one:
//
//   - 1024 waiting requests of a model: sixteen pods of 64 slots each have as many
//     running, so that the last one waits for about one generation.
//   - 30 s of waiting, as a person does who sees that something happens; 10 min at the
//     most, the time in which proxies on the way give up.
//   - Overflow above half a second: more than twice the longest round trip on Earth, so
//     that going elsewhere is quicker. Below a tenth, at which nobody notices a wait, it
//     is over; between the two it stays as it was, lest requests go to and fro.
//   - 50 ms between tries unasked, since a pod that warms up opens by time and rows for
//     other regions come by themselves.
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
