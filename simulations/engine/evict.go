package engine

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/evict"
	"github.com/rhumb-lb/rhumb/internal/retry"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
	"github.com/rhumb-lb/rhumb/regions/proxy/vigil"
)

// reviewRequests applies evict.Decide to the agent's requests on a pod that is under suspicion.
func (a *agent) reviewRequests(p *pod) {
	now := a.w.clock.Time()
	i := slices.IndexFunc(p.exchanges, func(s *exchange) bool { return s.agent == a })
	if i < 0 || p.exchanges[i].lease.Condition(now).Health == evict.Working {
		return
	}
	for _, s := range slices.Clone(p.exchanges) {
		if s.agent != a || s.pod != p {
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
		Mobility: evict.Unique, Silence: silence, EveryToken: p.model.Withholds == 0,
		Hold: s.hold - s.now().Sub(s.began),
	}
	switch from, spilled := s.caller.(*spillCaller); {
	case s.isCopy():
		r.Role = evict.Second
	case s.copied, spilled && !s.started && (from.origin.isCopy() || from.origin.copied):
		r.Role = evict.First
	}
	if s.streaming || s.remote != nil && s.remote.started {
		r.Stage, r.Hold = evict.Flowing, 0
	}
	switch {
	case s.started && s.agent.w.drill.World.Resume:
		r.Mobility = evict.Resumable
	case !s.started && s.policy.Tries.Repeatable():
		r.Mobility = evict.Restartable
	}
	return r
}

// review carries out the decision about a request.
func (s *exchange) review(at evict.Destination, r evict.Request) {
	at.Wanted = r.Role == evict.Second && s.agent.queues.Waiting()[s.req.Model] > 0
	at.Redundant = at.Redundant || s.search.Places.CanMove(s.now(), regions.Request{Model: s.req.Model}, pool.Stall{}, false)
	if at.Health == evict.Frozen {
		others := pool.Stall{Others: s.agent.pool.HasOther(s.req, s.pod.id)}
		r.Elsewhere = s.search.Places.CanMove(s.now(), s.req, others, s.started)
	}
	switch do, why := evict.Decide(at, r); {
	case do == evict.Copy:
		s.startCopy(why)
	case why == evict.SlotWanted:
		s.caller.(copyCaller).origin.dropCopy()
	case do == evict.Fail:
		s.abandon(regions.EndTimeout)
		s.end(broken)
	case do == evict.Move:
		r := s.result(retry.Sent, retry.Stalled)
		s.countTokens()
		s.abandon(regions.EndPodLost)
		s.decide(r, retry.Alive)
	}
}

// holdCauses keeps the requests that may have caused a pod's pause from being copied.
func (a *agent) holdCauses(p *pod) {
	var unanswered []*exchange
	var requests []vigil.Unanswered
	for _, s := range p.exchanges {
		if s.agent == a && !s.streaming {
			unanswered = append(unanswered, s)
			requests = append(requests, vigil.Unanswered{Bytes: s.work.prompt * bytesPerToken, Sent: s.began})
		}
	}
	if len(unanswered) == 0 {
		return
	}
	if answered, paused := unanswered[0].lease.LastAnswered(); paused {
		for i, hold := range vigil.Holds(requests, answered) {
			unanswered[i].hold = hold
		}
	}
}

// startCopy sends the rest of the request to a free slot elsewhere, if there is one.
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
	c.policy.Shun(s.now(), s.result(retry.Sent, retry.Stalled), why != evict.ProbesFail)
	if c.search.Spare(s.now(), s.agent.queues.Waiting()[s.req.Model] > 0).None() {
		if s.req.From != "" && !s.agent.pool.HasAlternative(s.req, s.pod.id) {
			s.copied, s.demandsCopy = true, true
		}
		return
	}
	s.copy, s.copied = c, true
	c.register(0)
	c.dispatch(nil)
}

// dropCopy cancels the request's copy, if it has one.
func (s *exchange) dropCopy() {
	if c := s.copy; c != nil {
		s.copy = nil
		c.cancel()
	}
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
	s.copy = nil
	s.delivered = s.tokensSent()
	s.abandon(regions.EndClientGone)
	s.remote = winner
	winner.policy.Tries.Replays = proxy.DefaultLimits().Replays
	if s.started {
		s.caller.notify(requestEvent{resumed: true})
		return
	}
	s.started = true
	s.caller.first()
}

func (c copyCaller) ended(how outcome) {
	s := c.origin
	if s.copy != nil {
		s.copy, s.copied = nil, how != busy
		return
	}
	s.delivered, s.remote = s.tokensSent(), nil
	s.end(how)
}

func (c copyCaller) notify(n requestEvent) { c.origin.caller.notify(n) }
