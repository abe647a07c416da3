package retry

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions/proxy/budget"
	"github.com/rhumb-lb/rhumb/regions/proxy/place"
)

// askAgainAfter is how long a request waits after a pod has refused it more than once.
const askAgainAfter = 250 * time.Millisecond

// Next says what follows an attempt, and charges the request's limits and its model's budgets. For a result at stage
// [Answered], call it before the destination's lease is released.
func (p *Policy) Next(now time.Time, r Result, f Facts) Step {
	switch {
	case f.Stream == Interrupted:
		p.suspectPod(r)
		p.Avoid(now, r)
		return Step{Do: Resume}
	case r.Cause == Final:
		return Step{Do: Fail}
	case r.Cause == NoState:
		return Step{Do: Queue}
	case r.Stage == Answered && r.At >= Region:
		return p.afterRegionsResponse(now, r, f)
	case r.Cause == NoRoom, r.Cause == Unfit:
		return p.queueIf(now, r, f.Rerun >= IfUnsent)
	case r.Cause == NotBegun:
		return p.queueIf(now, r, f.Rerun >= IfUnsent && p.Tries.Miss())
	case r.Cause == Full, r.Cause == QueueFull:
		return p.afterRefusal(now, r, f)
	case r.Cause == Busy:
		return p.queueIf(now, r, p.charge(now, budget.Busy, f))
	case r.Cause == BusyTold:
		return p.queueIf(now, r, p.charge(now, budget.BusyTold, f))
	case r.Stage == Unsent && r.Cause != Stalled:
		return p.afterFailedConnection(now, r, f)
	case f.Fate == Unchecked && r.Cause != Stalled:
		return Step{Do: Check}
	case r.Stage == Answered:
		return p.afterError(now, r, f)
	default:
		return p.afterLoss(now, r, f)
	}
}

// afterRefusal decides about a request that a pod had no room for.
func (p *Policy) afterRefusal(now time.Time, r Result, f Facts) Step {
	step, pod := Step{Do: Queue}, r.Dest.Pod
	alone := pod.Alone(now)
	// An engine may refuse one request for good. That must not keep the pod from serving others, so only a request's
	// first refusal counts, and its last, after which the queue turns it away.
	expired := p.Search.Expired(now)
	if !expired && slices.Contains(p.refusedBy, r.Dest.PodID()) {
		step.After = askAgainAfter
	} else {
		p.refusedBy = append(p.refusedBy, r.Dest.PodID())
		pod.Full()
	}
	if f.Rerun < IfRefused {
		return Step{Do: Fail}
	}
	if expired && !p.Tries.Miss() {
		return Step{Do: Fail}
	}
	// A pod that refuses its only request may be broken rather than full, as behind a sidecar. Waiting would then be
	// futile, so find out.
	if step.Distrust = alone && f.Rerun == Always && r.Cause == Full; step.Distrust {
		if to := p.Search.AfterRefusal(now, r.Dest); !to.None() {
			return Step{Do: Send, To: to, Distrust: true}
		}
	}
	return step
}

// afterFailedConnection decides about a request of which nothing was written.
func (p *Policy) afterFailedConnection(now time.Time, r Result, f Facts) Step {
	how := budget.Unwritten
	if r.Cause == Unreached {
		how = budget.Unreached
	}
	if r.At == Region && f.Fate == Unchecked {
		return Step{Do: Check}
	}
	// Give up after a connect timeout only if the queue deadline had passed before the attempt began, so that a short
	// deadline still allows one failover.
	late := r.Cause == Unreached && p.Search.Expired(r.Begun)
	paid := r.At == Region && f.Fate == Dead
	if f.Fate == Unchecked || !r.At.Local() {
		if !late && p.again(now, budget.Attempt{How: how, Resendable: f.Rerun >= IfUnsent, Paid: paid}) {
			return p.queue(now, r)
		}
	}
	if r.At.Local() && f.Fate == Unchecked {
		return Step{Do: Check}
	}
	return p.beyondBudget(now, r, f)
}

func (p *Policy) afterRegionsResponse(now time.Time, r Result, f Facts) Step {
	again := false
	switch {
	case r.At == Provider:
	case r.Cause == NoRoom:
		again = f.Rerun >= IfUnsent
	case f.Rerun < Always:
	case r.Cause == Unserved:
		again = true
	case f.Fate == Unchecked:
		return Step{Do: Check}
	default:
		again = f.Fate == Dead || p.charge(now, budget.Ailing, f)
	}
	if !again || !p.Tries.Miss() {
		return Step{Do: Fail}
	}
	p.Search.Exclude(r.Dest.Region.Region())
	return Step{Do: Elsewhere}
}

func (p *Policy) afterError(now time.Time, r Result, f Facts) Step {
	if f.Rerun < Always || p.lostSecondPod(r, f) {
		return Step{Do: Fail}
	}
	how := budget.Failed
	if r.Cause == Ailing {
		how = budget.Ailing
	}
	first := !p.erred && p.suspect == nil
	lostWorker := r.Cause == Ailing && r.At == Router
	if r.Cause != Lost && (!first || lostWorker || p.charge(now, how, f)) {
		if to, asked := p.Search.AfterError(now, r.Dest, first); asked {
			p.erred = true
			p.doubting = p.doubting || first && how == budget.Failed
			p.suspectPod(r)
			return sendOrQueue(to)
		}
	}
	if !r.At.Local() || f.Held || f.Fate != Dead {
		return Step{Do: Fail}
	}
	if p.charge(now, budget.Lost, f) {
		p.Search.Avoid(r.Dest.PodID(), false)
		return Step{Do: Queue}
	}
	return p.beyondBudget(now, r, f)
}

func (p *Policy) afterLoss(now time.Time, r Result, f Facts) Step {
	p.suspectPod(r)
	failure := budget.Attempt{
		How: budget.Lost, Resendable: f.Rerun >= IfUnsent, Repeatable: f.Rerun == Always, Shown: r.Stage == Shown, Doubted: p.suspect != nil && p.suspect != r.Dest.Pod,
		Paid: r.Cause == Stalled || r.At == Region && f.Fate == Dead,
	}
	switch {
	case r.Cause == Told, r.Cause == Ailing:
		failure.How = budget.Told
	case r.Cause == Aborted:
		failure.How = budget.Aborted
	case r.Stage == Unsent:
		failure.How = budget.Unwritten
	}
	if !f.Held && !p.lostSecondPod(r, f) && p.again(now, failure) {
		p.doubting = p.doubting || failure.How == budget.Told
		return p.queue(now, r)
	}
	if step := p.beyondBudget(now, r, f); step.Do != Fail {
		return step
	}
	erred := failure.How == budget.Told && p.doubting && f.Rerun == Always && !p.lostSecondPod(r, f)
	dropped := r.Cause == Aborted && f.Whole && f.Rerun < Always && p.Tries.Replayed() && f.Fate == Alive
	if r.At.Local() && r.Stage != Shown && (erred || dropped) {
		if to, asked := p.Search.AfterError(now, r.Dest, false); asked {
			return sendOrQueue(to)
		}
	}
	return p.queueIf(now, r, r.Cause == Stalled && f.Stream == Continuing && p.Tries.Miss())
}

func (p *Policy) beyondBudget(now time.Time, r Result, f Facts) Step {
	if !r.At.Local() || r.Stage == Shown || f.Rerun < Always || f.Held || p.lostSecondPod(r, f) || f.Fate < Paused {
		return Step{Do: Fail}
	}
	if to, ok := p.Search.Another(now, r.Dest.PodID()); ok {
		return Step{Do: Send, To: to}
	}
	return Step{Do: Fail}
}

func (p *Policy) lostSecondPod(r Result, f Facts) bool {
	other := p.suspect != nil && r.At.Local() && p.suspect.Pod().ID != r.Dest.PodID()
	return other && r.Stage != Unsent && f.Fate == Dead && p.suspect.Lost()
}

// queue sends the request back to the queue, to find another destination.
func (p *Policy) queue(now time.Time, r Result) Step {
	p.Avoid(now, r)
	return Step{Do: Queue}
}

func (p *Policy) queueIf(now time.Time, r Result, allowed bool) Step {
	if !allowed {
		return Step{Do: Fail}
	}
	return p.queue(now, r)
}

func sendOrQueue(to place.Place) Step {
	if to.None() {
		return Step{Do: Queue}
	}
	return Step{Do: Send, To: to}
}
