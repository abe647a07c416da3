package place

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/soonest"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// A request that no local pod can serve is forwarded: unlike overflow, it may wait in the other region's queue. That region never
// sends it to a third one. If a third could serve it sooner, it hands the request back, and the first region chooses again.

// MinStay is the least that a forwarded request waits for busy pods before it is handed back. Directors need that long
// to see the load that was sent with it.
const MinStay = 2 * time.Second

// HasState reports whether a request must reach the region that served an earlier one, or will serve a later one.
func HasState(req *core.Request) bool {
	return req.State.ID != "" && req.State.Kind != core.StateRequest
}

// IsDuplex reports whether a request is a gRPC stream, which may be impossible to send again.
func IsDuplex(req *core.Request) bool { return req.Streams && req.Frontend == core.GRPC }

// GrantTurn marks a spilled-in request as forwarded, so that it may wait in this region's queue. waited is how long it has
// already waited elsewhere.
func (s *Search) GrantTurn(now time.Time, waited time.Duration) {
	s.staysUntil = now.Add(max(MinStay, waited/4)) // longer stays bound how often its body is sent
}

// forwarding is the state of a forwarded request, in the region that sends it or in the one that receives it.
type forwarding struct {
	forwarded  time.Time // in the sender: when the request left for its latest attempt
	staysUntil time.Time // in the receiver: until when it waits for busy pods before it may be handed back; zero for overflow
}

// spillOrForward tries to lease another region for a request that the pool has refused. The request goes as overflow if the local
// pods are full or have failed it, and is forwarded if there are none.
func (s *Search) spillOrForward(now time.Time, refusal pool.Refusal) bool {
	hasPods := refusal == pool.Full || refusal == pool.AllTried
	if hasPods {
		return s.spill(now, refusal != pool.Full, reasonOf(refusal))
	}
	lease, ok := s.Places.Spill.Forward(now, *s.Query)
	if ok {
		s.forwarded = now
		s.leased(now, lease, soonest.NoLocalPod)
	}
	return ok
}

// reasonOf returns why a request leaves after the pool's refusal.
func reasonOf(refusal pool.Refusal) soonest.Reason {
	switch refusal {
	case pool.Full:
		return soonest.QueueOverflow
	case pool.AllTried:
		return soonest.LocalTrouble
	default:
		return soonest.NoLocalPod
	}
}

// askLastCopy leases a region that has the model but is not a spillover target, such as a drained one, if no other can serve the
// request. That region refuses the request unless a slot is free.
func (s *Search) askLastCopy(now time.Time, req core.Query) (SpillLease, bool) {
	if s.hasLocalPods() || s.CanSpill(now) {
		return nil, false
	}
	lease, ok := s.Places.Spill.Forward(now, req)
	if !ok {
		return nil, false
	}
	return lease.SpillLease, true
}

// returned extends the deadline of a forwarded request that was handed back, by the time that it spent in the other region's
// queue. That time counts as waiting for working pods, because that queue would otherwise have ended the wait.
func (s *Search) returned(now time.Time) {
	if stay := now.Sub(s.forwarded); !s.forwarded.IsZero() && !s.deadline.IsZero() && stay >= MinStay {
		s.postpone(stay)
	}
	s.forwarded = time.Time{}
}

// expectsRegion reports whether a request without local pods waits for a region that will take it.
func (s *Search) expectsRegion(now time.Time) bool {
	return s.Places.Spill != nil && !isSpilledIn(&s.Query.Request) && s.Podless() && s.Places.Spill.Expects(now, *s.Query)
}

func (s *Search) mayQueueHere() bool { return !s.staysUntil.IsZero() }

// handsBack reports whether a spilled-in request that got no pod returns to the region that sent it, instead of waiting here.
// Overflow always returns.
func (s *Search) handsBack(now time.Time, refusal pool.Refusal) bool {
	req := s.Query
	switch {
	case !s.mayQueueHere(), s.Places.Spill == nil, refusal == pool.UnknownModel, refusal == pool.NoPort:
		return true
	case refusal != pool.Full:
		return s.Places.Spill.HasTarget(now, *req)
	case HasState(&req.Request), IsDuplex(&req.Request), req.Fingerprint != core.Fingerprint{}:
		return false
	default:
		return !now.Before(s.staysUntil) && s.Places.Spill.HasRoom(now, *req)
	}
}
