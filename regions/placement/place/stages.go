package place

import (
	"cmp"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// This file has the stages of placement, in order. README.md lists their rules.

// Try implements [admit.Try]. It returns Done once a destination is found or the request is
// rejected.
func (s *Search) Try(now time.Time, queue admit.QueueState) admit.TryResult {
	if queue.Behind {
		return s.leaveOrQueue(now, queue)
	}
	if s.Query.State.Kind == core.StateResponse {
		queue.Overflow = false // follow-up requests could not reach a response that is stored in another region
	}
	if verdict, decided := s.leaveBeforeClaim(now); decided {
		return verdict
	}
	refusal := s.claimLocalPod(now, queue)
	if refusal == pool.Claimed {
		return admit.Done
	}
	if refusal == pool.HeldForCache {
		return admit.Hold
	}
	if s.isFinalRefusal(now, refusal) {
		return s.refuse(refusal)
	}
	if s.leaveAfterRefusal(now, refusal, queue) {
		return admit.Done
	}
	return s.waitOrRefuse(now, refusal, queue)
}

// leaveOrQueue handles a new request that finds others queued for the local slots. It goes to another region if that would finish
// it sooner, and otherwise joins the queue.
func (s *Search) leaveOrQueue(now time.Time, queue admit.QueueState) admit.TryResult {
	if s.leaveQueueIfSooner(now, queue) {
		return admit.Done
	}
	return admit.Wait
}

// leaveBeforeClaim applies the rules by which a request leaves the region even if a local slot is free.
// decided is false if the search should go on with the local pods.
func (s *Search) leaveBeforeClaim(now time.Time) (verdict admit.TryResult, decided bool) {
	if isSpilledIn(&s.Query.Request) && s.sendsBack(now) {
		return s.refuse(pool.NoPod), true
	}
	if verdict, decided = s.divert(now); decided {
		return verdict, true
	}
	if s.leaveOnArrival(now) {
		return admit.Done, true
	}
	return admit.Pass, false
}

// claimLocalPod tries to lease a local pod, and records what a refusal shows about the model and its pods.
func (s *Search) claimLocalPod(now time.Time, queue admit.QueueState) pool.Refusal {
	s.Query.Overtakes, s.Query.Queued = queue.Ahead > 0, queue.Waiting
	refusal := s.claim(now, claimTerms{mayHold: queue.MayHold})
	if refusal == pool.Claimed {
		return refusal
	}
	s.known = s.known || refusal != pool.UnknownModel
	s.tried = true
	s.none = refusal != pool.Full && refusal != pool.HeldForCache
	if refusal == pool.HeldForCache {
		s.heldSince = cmp.Or(s.heldSince, now)
	}
	if refusal == pool.NoPod {
		return cmp.Or(s.check(), refusal) // the check may find a more specific reason
	}
	return refusal
}

// isFinalRefusal reports whether the pool's refusal ends the search, because the pods that hold the request's state are out of
// rotation, or because the request returns to the region that sent it.
func (s *Search) isFinalRefusal(now time.Time, refusal pool.Refusal) bool {
	if refusal == pool.PinnedOut || refusal == pool.UnknownModel && pool.Pinned(*s.Query) {
		return true
	}
	return isSpilledIn(&s.Query.Request) && s.handsBack(now, refusal)
}

// leaveAfterRefusal tries to claim another region or the last resort for a request that got no local pod.
// It reports whether it has claimed either.
func (s *Search) leaveAfterRefusal(now time.Time, refusal pool.Refusal, queue admit.QueueState) bool {
	mustLeave := refusal != pool.Full || queue.Overflow
	if mustLeave && s.resort(now) {
		return true
	}
	if refusal == pool.Full && s.leaveQueueIfSooner(now, queue) {
		return true
	}
	if !mustLeave || !s.maySpillNow(now) {
		return false
	}
	return s.spillOrForward(now, refusal)
}

// waitOrRefuse decides whether a request waits or is refused, after it has found neither a free local slot nor a destination
// elsewhere. It may still take over a slot from another gateway ([core.Query.MayExceedLimit]) or, just before its deadline, go to
// a silent pod.
func (s *Search) waitOrRefuse(now time.Time, refusal pool.Refusal, queue admit.QueueState) admit.TryResult {
	if refusal == pool.Full && queue.Owed && s.claim(now, claimTerms{isOwed: true}) == pool.Claimed {
		return admit.Done
	}
	if refusal == pool.UnknownModel && s.Query.LastResort != nil {
		return admit.Pass
	}
	if s.isServedNowhere(now, refusal) {
		return s.refuse(refusal)
	}
	if s.claimSilentPod(now) {
		return admit.Done
	}
	if s.isResumeOverdue(now, refusal) {
		return s.refuse(refusal)
	}
	if s.blocksQueue(refusal) {
		return admit.Wait
	}
	return admit.Pass
}

// RefuseUnlessServedElsewhere ends the search for a model that the pool lacks, and reports true, if no other region or last
// resort has the model either.
func (s *Search) RefuseUnlessServedElsewhere(now time.Time) bool {
	if s.Query.LastResort != nil || !s.isServedNowhere(now, pool.UnknownModel) {
		return false
	}
	s.refuse(pool.UnknownModel)
	return true
}

// isServedNowhere reports whether no region that the request may use has its model, or a port for its API.
func (s *Search) isServedNowhere(now time.Time, refusal pool.Refusal) bool {
	if refusal == pool.UnknownModel {
		return !s.isKnownElsewhere()
	}
	return refusal == pool.NoPort && !s.CanSpill(now) && !s.hasPortElsewhere()
}

// isResumeOverdue reports whether a resumed request has waited for [Search.ResumeWait] and no pod has its model's fingerprint.
func (s *Search) isResumeOverdue(now time.Time, refusal pool.Refusal) bool {
	isResumed := s.Query.Fingerprint != core.Fingerprint{}
	return isResumed && refusal != pool.Full && now.Sub(s.begun) >= s.ResumeWait
}

// blocksQueue reports whether the requests further back in the queue would find no destination either.
func (s *Search) blocksQueue(refusal pool.Refusal) bool {
	req := s.Query
	if len(req.AllowedRegions) > 0 || req.Residency != "" {
		return false // requests further back may have regions to spill over to
	}
	return refusal == pool.Full && s.takesAnyPod() && req.Frontend == core.HTTP && s.allServe()
}
