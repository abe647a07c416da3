package place

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/soonest"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// failover is the part of a search that takes a request away from failing pods.
type failover struct {
	leaves    bool // the request stalled, and should not try another local pod
	crossings int  // other regions that it was sent to after an error or a refusal
	served    bool // its success is recorded

	// awaitsPeerUntil is when the request stops waiting for a slot in another region; see [Search.awaitPeer].
	awaitsPeerUntil time.Time

	// failedOn is the pod that last failed the request, until that failure is reported to the pool. result is what will be
	// reported, unless another destination serves the request first.
	failedOn *pool.Lease
	result   pool.Evidence
}

// mayLeave reports whether the request may go to another region because of failures here.
func (s *Search) mayLeave() bool {
	return s.mayUsePeers() && !s.Query.NoSlot
}

// podsWork reports whether a local pod has recently responded to a request for the model.
func (s *Search) podsWork(now time.Time) bool {
	return s.Places.Pool.RespondedRecently(now, s.Query.Model)
}

// podsFail reports whether no local pod has responded recently, and the pool wants the model's requests sent elsewhere.
func (s *Search) podsFail(now time.Time) bool {
	return !s.podsWork(now) && s.Places.Pool.ShouldDivert(now, s.Query.Model)
}

// lastChance is how long before its deadline a request stops waiting for another region, and tries a failing pod.
const lastChance = time.Second

// peerPatience is how long a request waits for another region after an error from a failing model.
const peerPatience = 5 * time.Second

// divert tries to send the request to a peer region, if a local pod is likely to fail it or is about to be stopped. If the peers
// are full, the request waits for them only while no local pod works at all, or after one has failed it. decided is false if the
// search should go on with the local pods.
func (s *Search) divert(now time.Time) (verdict admit.TryResult, decided bool) {
	emptying := s.Places.Emptying != nil && s.Places.Emptying.Load()
	if !s.mayLeave() || !s.leaves && !emptying && !s.Places.Pool.ShouldDivert(now, s.Query.Model) {
		return admit.Pass, false
	}
	working := s.podsWork(now) && !now.Before(s.awaitsPeerUntil)
	waits := !emptying && s.deadline.Sub(now) > lastChance && !working
	// While local pods work, skip the regions that are spilling over to this one. Two regions that recover together would
	// otherwise exchange their requests.
	back := !working || emptying || s.leaves
	if (waits || s.spills < spillTries) && s.spillTo(now, true, back, soonest.LocalTrouble) {
		return admit.Done, true
	}
	if waits && s.resort(now) {
		return admit.Done, true
	}
	return admit.Pass, waits && s.CanSpill(now)
}

// sendsBack reports whether a spilled-in request should return to the region that sent it: it has stalled here, or no local pod
// works while another region does. Without a director, the sender can take 30 s to learn that by itself.
func (s *Search) sendsBack(now time.Time) bool {
	req := s.Query
	if s.leaves || req.NoSlot || pool.Pinned(*req) {
		return s.leaves
	}
	return s.podsFail(now) && s.Places.Spill != nil && s.Places.Spill.HasWorkingTarget(now, *req)
}

// AfterError decides where to retry a request that got an error at failed. first means that this is the
// request's first error, and that the retry budget has been charged for it.
//
// A request tries one other pod, and then up to two other regions. They must be available at once, so that an
// invalid request gets its error without delay. After a first error from a peer region, or if the model is failing
// here, retry is true although there is no destination yet: the request queues again.
func (s *Search) AfterError(now time.Time, failed Place, first bool) (to Place, retry bool) {
	if first && failed.Pod != nil {
		if to, ok := s.Another(now, failed.PodID()); ok {
			return to, true
		}
	}
	if s.crossings >= spillTries || !s.mayLeave() {
		return Place{}, false
	}
	s.crossings++
	if failed.Region != nil {
		s.Exclude(failed.Region.Region())
	}
	if failed.Region != nil && first {
		return Place{}, s.hasLocalPods() || s.CanSpill(now)
	}
	if s.Begin(now); !s.spill(now, true, soonest.LocalTrouble) {
		return Place{}, s.awaitPeer(now)
	}
	if failed.Pod != nil {
		s.Avoid(failed.PodID(), false)
	}
	return s.found, true
}

// awaitPeer makes the request wait for a slot in a full region if the model is failing here, since the request is then probably
// not the cause of its error. It reports whether the request waits.
func (s *Search) awaitPeer(now time.Time) bool {
	if s.Expired(now) || !s.CanSpill(now) || !s.Places.Pool.ShouldDivert(now, s.Query.Model) {
		return false
	}
	s.leaves = true
	s.awaitsPeerUntil = now.Add(peerPatience)
	return true
}

// AfterRefusal claims another region for a request that an idle pod has refused as full, unless other local pods
// work. If that region serves it, the refusal counts as a failure here.
func (s *Search) AfterRefusal(now time.Time, refused Place) Place {
	if s.crossings > 0 || !s.mayLeave() || s.podsWork(now) {
		return Place{}
	}
	s.crossings++
	if s.Begin(now); !s.spill(now, true, soonest.LocalTrouble) {
		return Place{}
	}
	s.Failed(refused, core.EndFailed, false)
	return s.found
}

// CanMove reports whether an unpinned request on a stalled pod has somewhere else to go. hasOtherPod means that another
// local pod could serve it, and begun that the client has received output. It is safe for concurrent use.
func (p *Places) CanMove(now time.Time, req core.Query, hasOtherPod, begun bool) bool {
	// A spilled-in request can be handed back to the region that sent it, unless the response has begun.
	mayLeave := !isSpilledIn(&req.Request) || !begun
	if hasOtherPod {
		return true
	}
	return mayLeave && p.hasTarget(now, &req)
}

// Stalled records that the request was taken off a stalled pod. Unless other pods evidently work, it then
// prefers another region, or returns to the region that it came from.
func (s *Search) Stalled(now time.Time, begun bool) {
	s.leaves = false
	if !s.podsWork(now) {
		s.Leave(begun)
	}
	s.failedOn = nil // the pool knows of the stall already
}

// Leave makes the request prefer another region. A spilled-in request returns to the region that sent it instead, unless its
// response has begun.
func (s *Search) Leave(begun bool) { s.leaves = !isSpilledIn(&s.Query.Request) || !begun }

// Failed records that the request failed at a destination that had received it. output means that the response
// had begun.
func (s *Search) Failed(at Place, end core.End, output bool) {
	if at.Pod == nil {
		return
	}
	s.failedOn, s.result = at.Pod, pool.Erred
	if output && end != core.EndFailed {
		s.result = pool.Interrupted
	}
}

// Unfinished records that the engine may have ended the stream because of its prompt. Call it after [Search.Failed].
func (s *Search) Unfinished() { s.result = pool.Unfinished }

// Served records that a destination has begun a valid response. An earlier error was then not the request's fault.
func (s *Search) Served(now time.Time, at Place) {
	switch erred := s.failedOn != nil && s.result == pool.Erred; {
	case erred && at.Pod == nil:
		s.result = pool.FailedHere
	case erred:
		s.result = pool.FailedOnPod
	case at.Pod != nil:
		s.failedOn = nil // a response that was resumed in this region is no failure of the region
	}
	if at.Pod != nil && s.failedOn == nil && !s.served {
		at.Pod.RecordResult(now, &s.Query.Request, pool.Served)
	}
	s.served = true
	s.End(now)
}

// End records the failure that the request ended with, if any. Call it when the request is over.
func (s *Search) End(now time.Time) {
	if s.failedOn != nil {
		s.failedOn.RecordResult(now, &s.Query.Request, s.result)
		s.failedOn = nil
	}
}
