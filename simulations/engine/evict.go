package engine

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/evict"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
	"github.com/rhumb-lb/rhumb/regions/proxy/watchdog"
)

type copyHistory struct {
	count  int
	latest time.Time
	ran    time.Duration
}

// reviewRequests applies evict.Decide to the agent's requests for a model on a pod that is under suspicion.
func (a *agent) reviewRequests(p *pod, m core.ModelName) {
	now := a.w.clock.Time()
	a.earnCopies(p, m)
	i := slices.IndexFunc(p.exchanges, func(s *exchange) bool { return s.agent == a && s.req.Model == m })
	if i < 0 || p.exchanges[i].lease.Condition(now).Health == evict.Working {
		return
	}
	for _, s := range slices.Clone(p.exchanges) {
		if s.agent != a || s.pod != p || s.req.Model != m {
			continue
		}
		silence := now.Sub(s.lastHeard())
		s.review(s.lease.Condition(now), s.describe(p, silence))
		// The region that has spilled the request over sees the same silence.
		if from, spilled := s.caller.(*spillCaller); spilled && from.origin.remote == s && s.demandsCopy {
			from.origin.review(evict.Destination{Kind: evict.Peer, Health: evict.Unanswering}, from.origin.describe(p, silence))
		}
	}
}

// earnCopies credits the budget with the pod's work for the agent since the last review.
func (a *agent) earnCopies(p *pod, m core.ModelName) {
	var work time.Duration
	for _, s := range p.exchanges {
		if s.agent == a && s.req.Model == m {
			work += pool.CanariesEvery
		}
	}
	if work > 0 {
		a.local.Copies.Earn(m, work)
	}
}

// lastHeard returns when the request was sent to its pod, or last had output from it.
func (s *exchange) lastHeard() time.Time {
	if x := s.agent.probers[s.pod]; s.streaming && x != nil && x.lastOutput.After(s.began) {
		return x.lastOutput
	}
	return s.began
}

// describe describes a request that runs on p, in this region or another.
func (s *exchange) describe(p *pod, silence time.Duration) evict.Request {
	r := evict.Request{
		Mobility: evict.Unique, Silence: silence, EveryToken: p.sendsEveryToken(),
		Hold: s.hold - s.now().Sub(s.began),
	}
	past := s.agent.copied[s]
	r.Copies, r.SinceCopy = past.count, s.now().Sub(past.latest)
	r.Credit = s.agent.local.Copies.Credit(s.now(), s.req.Model)
	if s.lease != nil {
		r.Usual = s.lease.UsualWait(s.now(), s.work.prompt*bytesPerToken, s.work.streams && r.EveryToken)
	}
	switch from, spilled := s.caller.(*spillCaller); {
	case s.isCopy():
		r.Role, r.Copies = evict.Second, s.agent.copied[s.caller.(copyCaller).origin].count+1
	case s.copy != nil:
		r.Role = evict.First
	case spilled && !s.started && from.origin.isCopy():
		r.Role, r.Copies = evict.Second, 1
	}
	if s.streaming || s.remote != nil && s.remote.started {
		r.Stage, r.Hold = evict.Flowing, 0
	}
	switch {
	case s.started && s.agent.w.drill.World.Resume:
		r.Mobility = evict.Resumable
	case !s.started && s.policy.Tries.Repeatable():
		r.Mobility = evict.Restartable
	case !s.started && s.policy.Tries.Replays > 0:
		r.Mobility = evict.Replayed
	}
	return r
}

// review carries out the decision about a request.
func (s *exchange) review(at evict.Destination, r evict.Request) {
	at.Redundant = at.Redundant || s.search.Places.CanMove(s.now(), core.Query{Request: core.Request{Model: s.req.Model}}, false, false)
	if at.Health == evict.Frozen {
		others := s.agent.pool.HasOther(s.req, s.pod.id)
		r.Elsewhere = s.search.Places.CanMove(s.now(), s.req, others, s.started)
	}
	switch do, why := evict.Decide(at, r); {
	case do == evict.Copy:
		s.startCopy(why)
	case why == evict.CopyHangs && !s.isCopy():
		s.demandsCopy = true
	case why == evict.CopyHangs:
		if s.agent.pool.RespondedRecently(s.now(), s.req.Model) || s.search.CanSpill(s.now()) || s.req.From != "" {
			s.caller.(copyCaller).origin.detachCopy(false)
			s.cancel()
		}
	case do == evict.Fail:
		s.abandon(core.EndTimeout)
		s.end(broken)
	case do == evict.Move:
		r := s.result(retry.Sent, retry.Stalled)
		s.countTokens()
		s.abandon(core.EndPodLost)
		s.decide(r, retry.Alive)
	}
}

// holdCauses keeps the requests that may have caused a pod's pause from being copied.
func (a *agent) holdCauses(p *pod) {
	var unanswered []*exchange
	var requests []watchdog.Unanswered
	for _, s := range p.exchanges {
		if s.agent == a && !s.streaming {
			unanswered = append(unanswered, s)
			requests = append(requests, watchdog.Unanswered{Bytes: s.work.prompt * bytesPerToken, Sent: s.began})
		}
	}
	if len(unanswered) == 0 {
		return
	}
	if answered, paused := unanswered[0].lease.LastPassedCheck(); paused {
		for i, hold := range watchdog.Holds(requests, answered) {
			unanswered[i].hold = hold
		}
	}
}

// startCopy sends the rest of the request elsewhere, if there is a slot to take or to wait for.
func (s *exchange) startCopy(why evict.Reason) {
	resumes := s.resumes
	if s.started && resumes.Take(s.now(), resume.DefaultLimits()) != nil {
		return
	}
	rest, sent := s.work, s.tokensSent()
	rest.prompt, rest.answer = rest.prompt+sent, max(1, rest.answer-sent)
	c := &exchange{agent: s.agent, caller: copyCaller{s}, req: s.req, work: rest, begun: s.now(), resumes: resumes}
	c.req.Prefix, c.req.LastResort = nil, nil
	c.search = s.search.Fork(&c.req)
	c.policy = s.policy.Fork(&c.search)
	c.policy.Ban(s.now(), s.result(retry.Sent, retry.Stalled), why != evict.ProbesFail)
	hasSlot := !c.search.ClaimSpare(s.now(), s.agent.queues.Waiting()[s.req.Model] > 0).None()
	if !hasSlot && !c.mayGetSlot(s) {
		if s.req.From != "" && !s.demandsCopy {
			s.demandsCopy = true
			s.countCopy(s.now())
		}
		return
	}
	s.copy = c
	c.register()
	if !hasSlot {
		s.queueCopy(why)
		return
	}
	s.stakeCopy()
	c.dispatch(nil)
}

// mayGetSlot reports whether a copy has a pod or region to wait for.
func (s *exchange) mayGetSlot(origin *exchange) bool {
	return s.agent.pool.HasAlternative(s.req, place.Place{Pod: origin.lease}.PodID()) || s.search.CanSpill(s.now())
}

// queueCopy has the request's copy wait in the place of the request's arrival.
func (s *exchange) queueCopy(why evict.Reason) {
	a, c := s.agent, s.copy
	try := func(now time.Time, line admit.QueueState) admit.TryResult {
		switch {
		case s.copy != c:
		case s.lease != nil && !evict.KeepsWaiting(s.lease.Condition(now), why, a.local.Copies.Credit(now, s.req.Model)):
		case c.search.TryCopy(now, line) == admit.Done:
			s.stakeCopy()
		case c.mayGetSlot(s):
			return admit.Pass
		}
		return admit.Done
	}
	c.setFairShare(1)
	ticket, err := a.queues.Offer(s.now(), c.search.QueuedCopy(a.local.QueueLimits().LongestWait), s.begun, try, func(_ time.Time, err error) {
		c.ticket = nil
		a.w.clock.After(0, func() { c.dispatchCopy(err) }) // do not re-enter the queue from its callback
	})
	c.ticket = ticket
	switch {
	case ticket == nil:
		c.dispatch(err)
	case ticket.Polls():
		a.w.clock.Every(a.w.clock.Now()+a.local.QueueLimits().Poll, a.local.QueueLimits().Poll, func() bool {
			return !a.ended && a.queues.Poll(s.now(), s.req.Model, core.ForSlot)
		})
	}
}

// dispatchCopy sends a copy that has left the queue, or frees its slot if it was canceled since.
func (s *exchange) dispatchCopy(err error) {
	switch to, _ := s.search.Found(); {
	case !s.over:
		s.dispatch(err)
	case !to.None():
		to.Done(s.now(), core.Outcome{End: core.EndClientGone})
	}
}

// stakeCopy records that the request's copy has a slot.
func (s *exchange) stakeCopy() {
	s.copied, s.copy.begun = true, s.now()
	s.agent.local.Copies.Begin(s.req.Model)
}

func (s *exchange) countCopy(sent time.Time) {
	past := s.agent.copied[s]
	s.agent.copied[s] = copyHistory{count: past.count + 1, latest: sent, ran: past.ran + s.now().Sub(sent)}
}

// detachCopy records that the request's copy has won or ended.
func (s *exchange) detachCopy(won bool) {
	if s.copied {
		s.agent.local.Copies.End(s.now(), s.req.Model, won)
		s.countCopy(s.copy.begun)
	}
	if won {
		delete(s.agent.copied, s)
	}
	s.copy, s.copied = nil, false
}

// dropCopy cancels the request's copy, if it has one. Its copies were needless if its own attempt still runs.
func (s *exchange) dropCopy() {
	if c := s.copy; c != nil {
		if notify := s.agent.w.observer.CopyCanceled; notify != nil && s.pod != nil && c.seq != nil {
			notify(s.pod.id, c.pod.gpu.Made(c.seq))
		}
		s.detachCopy(false)
		c.cancel()
	}
	if past, had := s.agent.copied[s]; had && s.lease != nil {
		s.agent.local.Copies.Waste(s.req.Model, past.ran)
	}
	delete(s.agent.copied, s)
}

// isCopy reports whether the exchange is a copy that has not delivered yet.
func (s *exchange) isCopy() bool {
	c, ok := s.caller.(copyCaller)
	return ok && c.origin.copy == s
}

// copyCaller receives the response to a copy. From its first output on, the copy serves the original request.
type copyCaller struct{ origin *exchange }

func (c copyCaller) first() {
	s := c.origin
	winner := s.copy
	s.detachCopy(true)
	s.delivered = s.tokensSent()
	s.abandon(core.EndClientGone)
	s.remote = winner
	winner.policy.Tries.Replays = proxy.DefaultLimits().Replays
	if s.started {
		s.caller.notify(requestEvent{resumed: true})
		return
	}
	s.startResponse()
}

func (c copyCaller) ended(how outcome) {
	s := c.origin
	if s.copy != nil {
		past := s.agent.copied[s]
		wasRefused := s.copied && how == busy
		s.detachCopy(false)
		if wasRefused { // the proxy's copy would go on waiting
			s.agent.copied[s] = past
		}
		return
	}
	s.delivered, s.remote = s.tokensSent(), nil
	s.end(how)
}

func (c copyCaller) notify(n requestEvent) { c.origin.caller.notify(n) }
