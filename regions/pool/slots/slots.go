// Package slots estimates how many sequences a pod can run concurrently, in pure functions.
//
// [Limit] follows the pod's queue and KV cache utilization, as its engine reports them or as the pool
// infers them from first tokens.
//
// [Policy.Step] estimates the slots from the latency of finished requests. It remains for other
// programs; the agent does not use it.
//
// That estimator works like TCP Vegas (Brakmo and Peterson, 1994) and the gradient limiters in
// Netflix's concurrency-limits: it compares time to first token (TTFT) at full and at light load.
// Because a sequence holds its slot for seconds, the limit moves in small steps, once per window of
// requests. Unlike AIMD it ignores failures, which health checks handle.
package slots

import (
	"math/bits"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// Policy holds the estimator's thresholds.
type Policy struct {
	// Window is the number of requests evaluated for each adjustment.
	Window int
	// Baseline is the number of requests needed to establish the baseline TTFT
	// for a prompt size.
	Baseline int
	// A request counts as undelayed if its TTFT is at most Flat × baseline +
	// Slack.
	Flat  int
	Slack time.Duration
	// A request counts as queued inside the pod if its TTFT is at least Far ×
	// baseline + Wait.
	Far  int
	Wait time.Duration
	// Hold is how long to wait before retrying a limit that proved too high.
	Hold time.Duration
	// Most is the maximum estimate for a pod without a configured slot count.
	Most int
}

// DefaultPolicy suits generations of 1 to 60 s on pods with 4 to 256 slots.
//
// An increase needs six of a window's eight requests to be undelayed near the limit, which rarely
// happens by chance. Each increase takes at least one generation, so with 10 s generations, going
// from 8 to 64 slots takes six minutes of queueing. Three requests set a baseline. If a cold cache
// made them slow, faster requests lower the baseline later.
//
// In a full batch, prefill competes with decoding and waits for at least one decode step of 20 to
// 50 ms, so a TTFT of up to twice the baseline plus 50 ms counts as undelayed. Without a free slot,
// a request waits for one of the running sequences to end, which takes about 300 ms with 32 slots
// and 10 s generations. Waiting for two earlier prefills can triple the TTFT even with a free slot,
// so only a TTFT of three times the baseline plus 200 ms counts as queueing. With very short
// generations the wait for a slot is too brief to detect, so the estimate is somewhat too high, but
// such a short wait does little harm.
//
// Retrying a limit that was too high makes one window of requests queue in the pod instead of the
// gateway, which is acceptable once a minute. Most is 1024, vLLM's default limit on concurrent
// sequences on the largest GPUs.
func DefaultPolicy() Policy {
	return Policy{
		Window: 8, Baseline: 3,
		Flat: 2, Slack: 50 * time.Millisecond,
		Far: 3, Wait: 200 * time.Millisecond,
		Hold: time.Minute, Most: 1024,
	}
}

// Prior is the initial slot count.
type Prior struct {
	Slots int // at least 1
	// Assumed is true if Slots is a default rather than a configured value.
	Assumed bool
}

// State is the estimator's state for one model on one pod. Create it with
// [Start].
type State struct {
	prior Prior
	limit int
	moved bool
	base  [sizeBuckets]baseline
	// full counts requests that ran near the limit while others were queued.
	// flat counts those among them that were not delayed.
	full, flat int
	// within counts requests that ran within the limit. far counts those among
	// them that still queued inside the pod.
	within, far int
	ceiling     int // limit to stay below until heldUntil; 0 for none
	heldUntil   time.Time
}

// sizeBuckets is the number of power-of-two prompt size buckets, the last for 8
// MiB and more. Prefill time grows with length, so only similar prompts are
// compared.
const sizeBuckets = 25

// baseline is the mean TTFT at light load for one prompt size.
type baseline struct {
	mean  time.Duration
	count int
}

// baselineWeight is the averaging window in requests: long enough to smooth
// over the sizes in a bucket, and short enough to follow a pod as it warms up.
const baselineWeight = 8

func (b *baseline) add(ttft time.Duration, settled int) {
	if b.count >= settled {
		ttft = min(ttft, 2*b.mean) // one outlier must not make all others look fast
	}
	b.count = min(b.count+1, baselineWeight)
	b.mean += (ttft - b.mean) / time.Duration(b.count)
}

// Start returns the initial state for prior.
func Start(prior Prior) State {
	prior.Slots = max(1, prior.Slots)
	return State{prior: prior, limit: prior.Slots}
}

// Slots returns the current estimate, initially the prior.
func (s State) Slots() int { return s.limit }

// Learned reports whether the estimate has ever moved from the prior.
func (s State) Learned() bool { return s.moved }

// Prior returns the initial slot count.
func (s State) Prior() Prior { return s.prior }

// Observation is one request that ended.
type Observation struct {
	// InFlight is the model's request count on the pod at assignment, including
	// this request. Ahead is the number queued at the gateway or inside the pod.
	InFlight, Ahead int
	Outcome         regions.Outcome
}

// Step returns the state after a request that ended at now.
//
//	in flight                          TTFT       effect
//	up to half the limit               any        updates the baseline
//	up to the limit                    queued     evidence of fewer slots
//	near or over it, with a backlog    undelayed  evidence of more slots
//
// The first requests in a prompt size bucket set its baseline at any load up to the limit, because
// a pod may be busy from the start. "Near" means within a sixteenth of the limit, because the limit
// may move while a request runs.
//
// The limit rises by one if three quarters of a window indicate more slots. It
// falls by a sixteenth if half indicate fewer, and then stays below its old
// value for [Policy.Hold]. It ranges from half the prior to twice the prior, or
// to [Policy.Most] if the prior was assumed.
//
// Deprecated: Use [Limit], which follows the pod's queue and KV cache.
func (p Policy) Step(s State, obs Observation, now time.Time) State {
	ttft := obs.Outcome.TTFT
	if ttft <= 0 || obs.InFlight < 1 || obs.Outcome.End != regions.EndServed && obs.Outcome.End != regions.EndClientGone {
		return s
	}
	base := &s.base[min(bits.Len(uint(max(0, obs.Outcome.Prompt))), sizeBuckets-1)]
	switch settled := base.count >= p.Baseline; {
	case obs.InFlight <= max(1, s.limit/2), !settled && obs.InFlight <= s.limit:
		base.add(ttft, p.Baseline)
		return s
	case !settled:
		return s
	}
	if obs.InFlight <= s.limit {
		s.within++
		if ttft >= time.Duration(p.Far)*base.mean+p.Wait {
			s.far++
		}
	}
	if obs.InFlight+s.limit/fallPart >= s.limit && obs.Ahead > 0 {
		s.full++
		if ttft <= time.Duration(p.Flat)*base.mean+p.Slack {
			s.flat++
		}
	}
	if 2*ttft < base.mean {
		base.add(ttft, p.Baseline) // such a low TTFT under load means the baseline is too high
	}
	return p.decide(s, now)
}

// fallPart sets the size of a decrease: the limit divided by fallPart, and at least one slot. A
// decrease is thus one slot up to a limit of 31, and larger above that, where a single slot would
// make no measurable difference. A request also counts as near the limit if the pod's load is
// within limit/fallPart of it.
const fallPart = 16

// decide moves the limit when a window is full.
func (p Policy) decide(s State, now time.Time) State {
	low, high := p.bounds(s.prior)
	if s.within >= p.Window {
		if 2*s.far >= s.within {
			s.ceiling, s.heldUntil = s.limit, now.Add(p.Hold)
			s.moveTo(max(low, s.limit-max(1, s.limit/fallPart)))
			return s
		}
		s.within, s.far = 0, 0
	}
	if s.full >= p.Window {
		next := min(high, s.limit+1)
		if s.ceiling > 0 && now.Before(s.heldUntil) {
			next = min(next, max(s.limit, s.ceiling-1))
		}
		if 4*s.flat >= 3*s.full && next > s.limit {
			s.moveTo(next)
			return s
		}
		s.full, s.flat = 0, 0
	}
	return s
}

func (s *State) moveTo(limit int) {
	s.moved = s.moved || limit != s.limit
	s.limit = limit
	s.full, s.flat, s.within, s.far = 0, 0, 0, 0
}

// bounds returns the range of the estimate, which limits the error when TTFT
// varies for reasons other than slots.
func (p Policy) bounds(prior Prior) (low, high int) {
	low, high = max(1, prior.Slots/2), 2*prior.Slots
	if prior.Assumed {
		high = max(prior.Slots, p.Most)
	}
	return low, high
}
