package retry

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions/placement/admit"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
)

// askAgainAfter is how long a request waits after a pod has refused it more than once.
const askAgainAfter = 250 * time.Millisecond

// Next decides what follows an attempt, and charges the request's limits and its model's budgets. For a result at stage
// [Answered], call it before the destination's lease is released. README.md has these rules as a table.
func (p *Policy) Next(now time.Time, r Result, f Facts) Step {
	if f.Fate == Unchecked && r.mayBeDeath() {
		return Step{Do: Check}
	}
	p.kills.note(now, r, f.Fate)
	if wait := p.decideCrashRetry(now, r, f); wait > 0 {
		return Step{Do: Wait, After: wait}
	}
	if p.kills.crashRetry.isGrantedAt(r) && f.Replayable {
		f.Rerun = Always
	}
	step := p.choose(now, r, f)
	// A spilled-in request has not failed for good: the region that sent it may still retry it.
	if step.Do == Deliver && r.Cause.failure() && !p.isSpilledIn() {
		p.Futility.record(now, p.futilityKey(p.retriedAfter))
	}
	return step
}

// choose holds the rules, in their order.
func (p *Policy) choose(now time.Time, r Result, f Facts) Step {
	switch {
	case r.Cause != Final && p.Kills() >= MaxKills:
		return Step{Do: Deliver}
	case r.Cause == Overflowed:
		return p.afterOverflow(r, f)
	case f.Stream == Interrupted: // the resume limits apply instead of the budgets
		return p.afterInterruption(now, r, f)
	case r.Cause == Final, r.Stage == Shown, f.Held:
		return Step{Do: Deliver}
	case r.Cause == NoState:
		return Step{Do: Queue}
	case r.Cause == TooLong:
		return p.afterTooLong(r, f)
	case r.Cause == Full, r.Cause == QueueFull:
		return p.afterRefusal(now, r, f)
	case f.Rerun == Never:
		return Step{Do: Deliver}
	case r.Cause == Amended:
		return Step{Do: Queue}
	case r.Cause == NoRoom && r.At == Peer, r.Cause == Unfit: // the search bounds these
		return p.goOn(now, r, f)
	case r.Cause == NoRoom, r.Cause == NotBegun:
		return p.goOnIf(now, r, f, p.Tries.Miss())
	case r.Stage == Unsent:
		return p.afterFailedConnection(now, r, f)
	case r.Cause == Stalled && f.Stream == Continuing: // this does not count toward the resume limit
		return p.goOnIf(now, r, f, p.Tries.Miss())
	case f.Rerun < Always, p.copyFailed:
		return p.afterLastReplay(now, r, f)
	case r.Cause == Unserved:
		return p.goOnIf(now, r, f, p.Tries.Miss())
	case r.Cause == Busy, r.Cause == BusyTold:
		return p.goOnIf(now, r, f, p.charge(now, r.Cause))
	case r.Cause == Crowded:
		first := !p.crowded
		p.crowded = true
		return p.goOnIf(now, r, f, first && p.charge(now, Busy))
	case r.Cause == Stalled, r.Cause == Moved, f.Fate == Dead, f.Fate == Paused, r.Cause == Lost && r.At == Peer:
		return p.afterLoss(now, r, f)
	case r.Cause == Lost, r.Cause == Aborted:
		return p.afterDrop(now, r, f)
	case r.Cause == Broken:
		return Step{Do: Deliver}
	default:
		return p.afterError(now, r, f)
	}
}

// afterInterruption decides about a stream that can be continued. Like any request, it prefers another region once two
// pods in a row have failed it.
func (p *Policy) afterInterruption(now time.Time, r Result, f Facts) Step {
	p.suspectPod(r)
	p.Avoid(now, r, f)
	if r.At.Local() && len(p.kills.failures) > 1 {
		p.Search.Leave(true)
	}
	return Step{Do: Resume}
}

// afterOverflow decides about a request that has outgrown a shared context together with others. No pod is at fault, so the
// request may return to the same one. It then needs room for its largest possible size, so that it causes no further overflow of
// a context, there or elsewhere.
func (p *Policy) afterOverflow(r Result, f Facts) Step {
	p.Search.Query.Overflowed = true
	switch {
	case f.Stream == Interrupted:
		return Step{Do: Resume}
	case r.Stage == Shown, f.Rerun < IfRefused, !p.Tries.Miss():
		return Step{Do: Deliver}
	default:
		return Step{Do: Queue}
	}
}

// afterTooLong retries a request that exceeds its pod's context on a pod with a larger one. Each retry rules out one context
// size, which bounds the number of retries.
func (p *Policy) afterTooLong(r Result, f Facts) Step {
	if f.Rerun < IfRefused || !p.Search.NeedLargerContext(r.Dest) {
		return Step{Do: Deliver}
	}
	return Step{Do: Queue}
}

// afterRefusal decides about a request that a pod had no room for.
func (p *Policy) afterRefusal(now time.Time, r Result, f Facts) Step {
	step, pod := Step{Do: Queue}, r.Dest.Pod
	alone := pod.IsOnlyRequest(now)
	// An engine may refuse one particular request every time. That must not keep the pod from serving others, so the pool hears
	// only of a request's first refusal by each pod, and of its last, after which the queue turns it away.
	expired := p.Search.Expired(now)
	if !expired && slices.Contains(p.refusedBy, r.Dest.PodID()) {
		step.After = askAgainAfter
	} else {
		p.refusedBy = append(p.refusedBy, r.Dest.PodID())
		pod.RecordRefusal()
	}
	if f.Rerun < IfRefused {
		return Step{Do: Deliver}
	}
	if expired && !p.Tries.Miss() {
		return Step{Do: Deliver}
	}
	// A pod that refuses its only request may be broken rather than full, as behind a sidecar. Waiting for it would then be
	// futile, so try another region, and have the pod probed.
	if step.Distrust = alone && f.Rerun == Always && r.Cause == Full; step.Distrust {
		if to := p.Search.AfterRefusal(now, r.Dest); !to.None() {
			return Step{Do: Send, To: to, Distrust: true}
		}
	}
	return step
}

// afterFailedConnection decides about a request of which nothing was written.
func (p *Policy) afterFailedConnection(now time.Time, r Result, f Facts) Step {
	if r.Cause == Unreached && p.Search.Expired(r.Begun) {
		// The queue deadline had passed before the attempt began. A short deadline thus still allows one failover.
		return Step{Do: Deliver}
	}
	if r.At == Peer && !p.Search.Expired(now) && p.isLastPeer(now, r) {
		return p.goOn(now, r, f) // its agent may be restarting; the queue's deadline bounds these tries
	}
	// A pod that is slow to connect may be overloaded. A request that returns from a peer only rejoins its own queue.
	gone := r.Cause != Unreached || f.Fate == Dead || r.At == Peer
	switch mayMiss := p.Tries.Miss(); {
	case mayMiss && gone:
		return p.goOn(now, r, f)
	case !mayMiss && f.Fate == Unchecked:
		return Step{Do: Check}
	case !mayMiss && f.Fate != Dead:
		return Step{Do: Deliver}
	default: // a connect timeout, or more dead pods than a request may miss
		p.Avoid(now, r, f)
		if to := p.vacancy(now, r); !to.None() {
			return Step{Do: Send, To: to}
		}
		if mayMiss && p.Tries.Budgets.Error(now, p.Tries.Model) {
			return Step{Do: Queue}
		}
		return Step{Do: Deliver}
	}
}

// afterLoss decides about a request whose destination is gone, or does no work. That is not the request's fault. The
// budget protects busy pods, so it applies only if the request has to wait for one.
func (p *Policy) afterLoss(now time.Time, r Result, f Facts) Step {
	p.Avoid(now, r, f)
	// These retries need neither a free slot nor budget. A spilled-in request does not wait here, but returns to the region that
	// sent it. Retrying the requests of a lost region duplicates no work.
	free := r.Cause == Stalled || r.Cause == Moved || r.At == Region || p.isSpilledIn()
	var to place.Place
	if !free {
		to = p.vacancy(now, r)
	}
	if free || !to.None() {
		p.Tries.replays++
	} else if !p.charge(now, Lost) {
		return Step{Do: Deliver}
	}
	return next(r, to)
}

// afterDrop decides about a request whose connection broke although its destination passes a health check.
func (p *Policy) afterDrop(now time.Time, r Result, f Facts) Step {
	p.suspectPod(r)
	cause := r.Cause.charged()
	allowed := p.charge(now, cause)
	if allowed && r.Cause == Aborted {
		p.doubting = true
	}
	if r.At == Region || r.Cause == Aborted { // one of its gateways may have died, or its engine may be broken
		allowed = allowed || p.Futility.none(now, p.futilityKey(cause))
		p.retriedAfter = cause
	}
	return p.goOnIf(now, r, f, allowed)
}

// afterLastReplay decides about a request that may have run, and must not run again for that reason alone. If two
// healthy pods have dropped it, another region shows whether they or the request are at fault.
func (p *Policy) afterLastReplay(now time.Time, r Result, f Facts) Step {
	healthy := f.Fate == Alive || r.At == Peer // a peer has checked its pods
	if r.Cause == Aborted && healthy && f.Whole && p.Tries.Replayed() {
		if to, ok := p.Search.AfterError(now, r.Dest, false); ok {
			return next(r, to)
		}
	}
	return Step{Do: Deliver}
}

// afterError decides about an error from a destination that passes a health check. The result of a retry shows whether
// the destination or the request was at fault. Only the first retry is charged. It needs no budget while all such
// retries succeed, as they do when a destination is broken.
func (p *Policy) afterError(now time.Time, r Result, f Facts) Step {
	first, cause := p.errors == 0 && p.suspect == nil, r.Cause.charged()
	charged := first && p.charge(now, cause)
	if first && !charged && !p.Futility.none(now, p.futilityKey(cause)) {
		return Step{Do: Deliver}
	}
	var step Step
	switch {
	case r.At == Region && p.errors < regionsAfterError:
		step = p.goOn(now, r, f)
	case r.At == Region:
	case r.Cause == Told && first && r.At.Local(): // unlike a status, this is rarely the request's own error
		step = p.goOn(now, r, f)
	default:
		if to, ok := p.Search.AfterError(now, r.Dest, first); ok {
			step = next(r, to)
		}
	}
	if step.Do != Deliver {
		p.errors++
		p.retriedAfter = cmp.Or(p.retriedAfter, cause)
		p.suspectPod(r)
		if charged && cause == Erred {
			p.doubting = true
		}
	}
	return step
}

// regionsAfterError is how many more regions a client's proxy tries after errors.
const regionsAfterError = 2

// vacancy claims a slot that is free at once, in this region or another.
func (p *Policy) vacancy(now time.Time, r Result) place.Place {
	if r.At == Region || r.At == Provider {
		return place.Place{}
	}
	req := p.Search.Query
	resort := req.LastResort
	req.LastResort = nil
	p.Search.Begin(now)
	p.Search.Try(now, admit.QueueState{Overflow: true})
	req.LastResort = resort
	to, _ := p.Search.Found()
	return to
}

// goOn retries the request at a destination other than the attempt's.
func (p *Policy) goOn(now time.Time, r Result, f Facts) Step {
	hasResponse := r.Stage == Answered && !r.At.Local()
	if other := p.Avoid(now, r, f); hasResponse && !other {
		return Step{Do: Deliver} // the response is better than a wait for nothing
	}
	return next(r, place.Place{})
}

func (p *Policy) goOnIf(now time.Time, r Result, f Facts, allowed bool) Step {
	if !allowed {
		return Step{Do: Deliver}
	}
	return p.goOn(now, r, f)
}

// next returns the step to the next attempt, whose destination is to if that has been claimed.
func next(r Result, to place.Place) Step {
	switch {
	case !to.None():
		return Step{Do: Send, To: to}
	case r.At == Region && r.Stage == Answered:
		return Step{Do: Elsewhere}
	default:
		return Step{Do: Queue}
	}
}
