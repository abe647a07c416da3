package admit

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/caches/conversations"
)

// Options configure [Queues] or an [Admission]. Start with [DefaultOptions].
type Options struct {
	// Bound is the most requests that may wait for one resource of a model. Zero disables queueing.
	Bound int
	// Memory is the most bytes that the queued requests of all models may hold together. Zero sets no limit.
	Memory int64
	// MaxWait is the default queue timeout, and LongestWait is the longest queue timeout that a request may ask for.
	MaxWait, LongestWait time.Duration
	// StalledWait applies to a request for which neither the client nor the operator has set a queue timeout. Such a
	// request waits for up to LongestWait while its pods are working, but only for StalledWait while they are not.
	StalledWait time.Duration
	// Waits sets the queue timeout per model, in place of MaxWait.
	Waits map[core.ModelName]time.Duration
	// NewestFirst reports whether a model serves each user's newest request first, once that user has had requests queued
	// for a second without a break. A key that names no users counts as one user. NewestFirst never applies to low
	// priority, and may be nil.
	NewestFirst func(core.ModelName) bool
	// ShareByKey makes each key of a team compete for slots on its own, instead of within the team's share.
	ShareByKey bool
	// A queue starts to overflow, which means that its requests should spill over, when its expected wait exceeds
	// OverflowAbove. It stops when the wait drops below OverflowBelow. It also overflows while it is more than half full,
	// or longer than 512 requests. Queued requests of low priority count only toward the overflow of their own class.
	//
	// A request is always told that the queue overflows if its queue timeout is below OverflowAbove, or if it has already
	// waited for longer than OverflowAbove.
	OverflowAbove, OverflowBelow time.Duration
	// Poll is the interval at which the requests that wait for a slot are retried without a call to Free.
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
//   - Bound: 10,000 queued requests per model. Memory: 1 GiB, which holds that many requests with bodies of 50 KiB.
//   - MaxWait: none. LongestWait: 10 min, the timeout of common SDKs. StalledWait: 30 s, which interactive users tolerate.
//   - OverflowAbove: 500 ms, over twice the longest RTT on Earth, so that spilling over is quicker than waiting.
//     OverflowBelow: 100 ms, a wait that users do not notice. The gap between the two prevents flapping. A Try may spill
//     over sooner to a region that it knows to be near.
//   - Poll: 50 ms. Polling is needed because a pod's slow start and a new spillover plan add capacity without a call to Free.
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

// PollEvery returns the interval at which the requests that wait for a resource are retried. Caches and limits change as
// often as other gateways report on them.
func (o *Options) PollEvery(r core.Resource) time.Duration {
	return [...]time.Duration{core.ForSlot: o.Poll, core.ForCache: conversations.UpdateEvery, core.ForLimit: quota.Tick}[r]
}

// WaitLimit returns how long req may wait in the queue whether or not its pods are working: its queue timeout if one is
// set, and otherwise StalledWait.
func (o *Options) WaitLimit(req core.Request) time.Duration { return o.waitLimit(&req) }

func (o *Options) waitLimit(req *core.Request) time.Duration {
	if limit, isSet := o.timeout(req); isSet {
		return limit
	}
	return o.StalledWait
}

// BusyWaitLimit returns how long req may wait in the queue while its pods are working. It returns zero if req has a queue
// timeout, which then applies whatever the pods do.
func (o *Options) BusyWaitLimit(req core.Request) time.Duration {
	if _, isSet := o.timeout(&req); isSet {
		return 0
	}
	return o.LongestWait
}

// timeout returns the queue timeout that the client or the operator has set for req. isSet is false if there is none, so
// that StalledWait and LongestWait apply.
func (o *Options) timeout(req *core.Request) (limit time.Duration, isSet bool) {
	own, has := o.Waits[req.Model]
	switch {
	case req.MaxWait > 0:
		return min(req.MaxWait, max(own, o.LongestWait)), true
	case has:
		return own, true
	default:
		return o.MaxWait, o.MaxWait != 0 || o.StalledWait == 0
	}
}
