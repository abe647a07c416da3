package proxy

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/evict"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
	"github.com/rhumb-lb/rhumb/regions/proxy/watchdog"
)

// This file gathers the facts for evict.Decide, and carries out its decisions. It runs beside the requests' goroutines
// and under Proxy.evicting, so it reads only those fields of an attempt that are atomic or never change.

// stalledReason is the ReasonHeader with which a request is handed back to the region that it came from, never to return.
const stalledReason = "stalled"

// MoveStalled looks after the requests whose destinations are silent. In doubt, a copy of a request runs
// elsewhere; only proof of a stall ends it. It also frees the slots that unreachable regions hold. Call it several
// times a second.
func (p *Proxy) MoveStalled() {
	p.evicting.Lock()
	defer p.evicting.Unlock()
	now := p.opts.Now()
	passed := min(now.Sub(p.reviewed), time.Second)
	p.reviewed = now
	for backendID, attempts := range p.inFlight.list() {
		at := attempts[0].handler.condition(now)
		if at.Kind == evict.Remote {
			continue
		}
		p.disconnectLostOrigins(backendID.Model, attempts)
		p.local.Copies.Earn(backendID.Model, time.Duration(len(attempts))*passed)
		if at.Kind == evict.Pod && at.Health == evict.Working {
			continue
		}
		slices.SortFunc(attempts, func(a, b *attempt) int { return a.begun.Compare(b.begun) }) // the budget may not cover all
		for _, a := range attempts {
			a.review(now)
		}
	}
}

// Review implements [watchdog.Attempt].
func (a *attempt) Review() {
	p := a.x.proxy
	p.evicting.Lock()
	defer p.evicting.Unlock()
	a.review(p.opts.Now())
}

// TimeOut ends an attempt that has reached a timeout. why is the request's error unless it can move.
func (a *attempt) TimeOut(why error) {
	p := a.x.proxy
	p.evicting.Lock()
	defer p.evicting.Unlock()
	now := p.opts.Now()
	r := a.describe(now)
	r.TimedOut = true
	r.Elsewhere = a.hasDestination(now, r.Mobility == evict.Resumable, true)
	if do, _ := evict.Decide(a.handler.condition(now), r); do == evict.Move {
		a.abandon()
		return
	}
	a.stop(why)
}

// abandon ends an attempt whose destination has stalled, so that the request goes on elsewhere.
func (a *attempt) abandon() {
	a.departure.Store(abandoned)
	a.stop(watchdog.ErrAbandoned)
}

// review applies the decision about a silent attempt.
func (a *attempt) review(now time.Time) {
	at := a.handler.condition(now)
	r := a.describe(now)
	r.Credit = a.x.proxy.local.Copies.Credit(now, a.x.req.Model)
	if a.place.Pod != nil && at.Health != evict.Working {
		streams := a.x.stream != nil && r.EveryToken
		r.Usual = a.place.Pod.UsualWait(now, a.terms.size, streams)
	}
	if at.Health == evict.Frozen {
		r.Elsewhere = a.hasDestination(now, r.Mobility == evict.Resumable, true)
	}
	switch do, why := evict.Decide(at, r); {
	case do == evict.Stay, a.departure.Load() == abandoned:
	case do == evict.Copy:
		a.startCopy(now, why)
	case do == evict.Move && why == evict.CounterStill:
		a.abandon()
	case do == evict.Move:
		a.moveInDoubt(now, at, r, why)
	case why == evict.CopyHangs:
		a.replaceCopy(now)
	case do == evict.Fail && a.x.outputSent(a):
		a.stop(errStalled)
	case do == evict.Fail:
		a.stop(errFirstByteTimeout)
	}
}

// replaceCopy cancels a copy that hangs, if another could do better. Another region's copy is reported to that region.
func (a *attempt) replaceCopy(now time.Time) {
	if a.x.copyOf == nil {
		a.demandCopy(now)
		return
	}
	peerHasOtherPods := a.kind == retry.Peer && a.x.proxy.local.Places.Spill.HealthOf(a.region, a.x.req.Model) == evict.Working
	if peerHasOtherPods || a.hasFreeSlot(now) || a.hasQueueToJoin(now) {
		a.x.copyOf.giveUp()
	}
}

// moveInDoubt ends the attempt of a request that cannot be copied, if it has somewhere better to go.
func (a *attempt) moveInDoubt(now time.Time, at evict.Destination, r evict.Request, why evict.Reason) {
	mayQueue := evict.IsUrgent(r) && a.hasQueueToJoin(now)
	if !mayQueue && !a.hasFreeSlot(now) {
		return
	}
	if why == evict.Overdue && !at.Hung {
		// Only the pod's recovery would show that its work on the request was worth keeping.
		p := a.x.proxy
		model := a.x.req.Model
		lease := a.place.Pod
		time.AfterFunc(evict.LongSilence, func() {
			if lease.Condition(p.opts.Now()).Health == evict.Working && !lease.PodWentDown() {
				p.local.Copies.Waste(model, r.Silence)
			}
		})
	}
	a.abandon()
}

// describe describes the attempt's request.
func (a *attempt) describe(now time.Time) evict.Request {
	x := a.x
	name, _ := a.handler.engineName()
	r := evict.Request{
		Stage:      a.stage(),
		Mobility:   a.mobility(),
		Silence:    a.watchdog.Silence(),
		EveryToken: x.req.Frontend != core.OpenAI || engine.Traits(name).SendsEveryToken,
		Duplex:     x.duplex(),
		SpilledIn:  x.isSpilledIn(),
	}
	if past := a.pastCopies(); past.count > 0 {
		r.Copies = past.count
		r.SinceCopy = now.Sub(past.latest)
	}
	switch {
	case x.copyOf != nil:
		r.Role = evict.Second
		r.Copies = x.copyOf.number
	case a.isPeersCopy(): // the region of origin knows whether this is the first copy
		r.Role = evict.Second
		r.Copies = 1
	case x.copied.Load(), a.peerMakesCopies():
		r.Role = evict.First
	}
	if !a.answered() {
		r.Hold = time.Duration(a.hold.Load()) - now.Sub(a.begun)
	}
	return r
}

func (a *attempt) stage() evict.Stage {
	switch {
	case a.lingering.Load():
		return evict.Orphaned
	case !a.readsEvents():
		return evict.Unanswered
	case a.producing.Load():
		return evict.Flowing
	default:
		return evict.Accepted
	}
}

func (a *attempt) mobility() evict.Mobility {
	switch s := a.x.stream; {
	case a.terms.bound:
		return evict.Stateful
	case a.lingering.Load():
		return evict.Unique
	case a.readsEvents() && s.begun.Load() && !s.spent.Load() && s.movable(a):
		return evict.Resumable
	case a.terms.repeatable && !a.x.outputSent(a):
		return evict.Restartable
	case a.terms.replayable && !a.x.outputSent(a):
		return evict.Replayed
	default:
		return evict.Unique
	}
}

// elsewhere describes the request that would replace the attempt. resumes means that it needs the same weights.
func (a *attempt) elsewhere(resumes bool) core.Query {
	req := &a.x.req
	next := core.Query{
		Request: core.Request{
			Model: req.Model, Frontend: req.Frontend, Version: req.Version, Adapter: req.Adapter,
			From: req.From, AllowedRegions: req.AllowedRegions, Residency: req.Residency,
		},
		Pods: a.terms.allowed,
	}
	if a.kind == retry.Peer {
		next.ExcludedRegions = []core.RegionID{a.region}
	}
	if resumes {
		next.Fingerprint = a.fingerprint()
	}
	return next
}

// hasDestination reports whether another region or, if local is set, another pod could serve the request.
func (a *attempt) hasDestination(now time.Time, resumes, local bool) bool {
	p := a.x.proxy
	req := a.elsewhere(resumes)
	others := local && p.local.Pool.HasOther(req, a.place.PodID())
	return !a.terms.bound && p.local.Places.CanMove(now, req, others, resumes)
}

// holdCauses keeps the requests that may have caused a pod's pause from being sent to another pod.
func holdCauses(running map[*attempt]struct{}) {
	var attempts []*attempt
	var requests []watchdog.Unanswered
	for a := range running {
		if !a.answered() && a.terms.whole && !a.terms.bound {
			attempts = append(attempts, a)
			requests = append(requests, watchdog.Unanswered{Bytes: a.terms.size, Sent: a.begun})
		}
	}
	if len(attempts) == 0 {
		return
	}
	if answered, paused := attempts[0].place.Pod.LastPassedCheck(); paused {
		for i, hold := range watchdog.Holds(requests, answered) {
			attempts[i].hold.Store(int64(hold))
		}
	}
}
