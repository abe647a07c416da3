package proxy

import (
	"errors"
	"maps"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/evict"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// A planned move is a resume that the proxy causes, before a pod is stopped. The stream interrupts itself between two
// events, at a point from which it can be continued.

// errMoved interrupts a stream that is to move.
var errMoved = errors.New("the stream was moved off a pod that is being stopped")

// MoveLeaving moves streams off pods that are about to be stopped: those whose Limits.PodGrace is running out and,
// unless emptyBy is zero, all that run here at that time. From then on, new requests prefer other regions too.
// Requests that are still there at the deadline are logged and counted. Call it every [pool.CanariesEvery], from one
// goroutine.
func (p *Proxy) MoveLeaving(emptyBy time.Time) {
	now := p.opts.Now()
	grace := p.limits.Load().PodGrace
	emptying := !emptyBy.IsZero() && emptyBy.Sub(now) <= place.MovesBegin
	if !emptying {
		p.emptyingSince = time.Time{}
	} else if p.emptyingSince.IsZero() {
		p.emptyingSince = now
	}
	p.local.Places.Emptying.Store(emptying)
	if !emptying && grace == 0 {
		return
	}
	p.evicting.Lock()
	defer p.evicting.Unlock()
	running := p.inFlight.list()
	maps.DeleteFunc(p.notices, func(at core.BackendID, _ time.Time) bool { return running[at] == nil })
	var claimed []*pool.Lease
	for at, attempts := range running {
		if attempts[0].place.Pod == nil {
			continue
		}
		deadline := emptyBy
		if !emptying {
			deadline = p.stopsAt(now, at, attempts[0], grace)
		}
		if !deadline.IsZero() {
			claimed = append(claimed, p.moveOff(now, deadline, attempts, emptying)...)
		}
	}
	for _, lease := range claimed {
		lease.Done(now, core.Outcome{End: core.EndNotStarted})
	}
}

// stopsAt returns when the pod of an attempt will be stopped, or the zero time if it has had no notice.
func (p *Proxy) stopsAt(now time.Time, at core.BackendID, a *attempt, grace time.Duration) time.Time {
	if a.place.Pod.Verdict(now).State != core.PodDraining {
		delete(p.notices, at)
		return time.Time{}
	}
	if p.notices[at].IsZero() {
		p.notices[at] = now
	}
	return p.notices[at].Add(grace)
}

// moveOff asks the streams of one pod that are due to move. It returns the slots that it has found for them, which are
// held so that no slot is counted twice.
func (p *Proxy) moveOff(now, deadline time.Time, attempts []*attempt, emptying bool) (claimed []*pool.Lease) {
	var able []*attempt
	at := evict.Destination{Ending: evict.PodStops}
	if emptying {
		at.Ending = evict.RegionEmpties
	}
	for _, a := range attempts {
		r := a.describe(now)
		r.Returned = a.begun.After(p.emptyingSince)
		do, why := evict.Decide(at, r)
		if do == evict.Move && a.departure.Load() != moving {
			able = append(able, a)
		}
		if !now.Before(deadline) && !a.x.req.NoSlot && !a.stranded.Swap(true) {
			p.reportStranded(a, why)
		}
	}
	due := place.MovesDue(now, deadline, pool.CanariesEvery, len(able))
	for _, a := range able {
		if due == 0 {
			break
		}
		var lease *pool.Lease
		if !emptying {
			lease, _ = p.local.Pool.Claim(now, a.elsewhere(true))
		}
		if lease != nil {
			claimed = append(claimed, lease)
		}
		// Without a free slot the stream stays, because waiting for one could fail it early. A region that is
		// being emptied takes a stream back if its peers are full.
		leavesRegion := lease == nil && (emptying || !p.local.Pool.HasOther(a.elsewhere(true), a.place.PodID()))
		if lease != nil || leavesRegion && a.hasDestination(now, true, false) {
			a.departure.CompareAndSwap(staying, moving)
			due--
		}
	}
	return claimed
}

// reportStranded records a request that still runs on a pod at its deadline.
func (p *Proxy) reportStranded(a *attempt, why evict.Reason) {
	switch {
	case why != evict.Deadline:
	case a.departure.Load() == moving: // the stream is finishing, or waits for its next token
		why = "pending"
	default:
		why = evict.NoDestination
	}
	p.metrics.moves.WithLabelValues(string(a.x.req.Model), string(why)).Inc()
	p.log.Warn("request could not move before its deadline", "model", a.x.req.Model, "at", a.place.String(), "request_id", a.x.account.ID, "why", why)
}

// movesNow reports whether a stream that was asked to move can be interrupted at this point.
func (s *stream) movesNow() bool {
	return s.cut == nil && s.end == nil && s.resumable.Load() && !s.Finishing()
}

// leavePod ends the current attempt of a stream that moves, without blaming its pod.
func (s *stream) leavePod() {
	a := s.x.current
	_ = s.from.Close()
	a.settle(core.EndClientGone)
	a.cause = retry.Moved
	s.x.end = core.EndPodLost
	s.x.proxy.metrics.moves.WithLabelValues(string(s.x.req.Model), "moved").Inc()
}
