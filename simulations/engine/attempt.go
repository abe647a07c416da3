package engine

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
)

// start sends the request to a pod.
func (s *exchange) start(lease *pool.Lease) {
	a := s.agent
	s.caller.notify(requestEvent{trying: true})
	s.lease, s.began, s.pod = lease, s.now(), a.region.pod(lease.Pod().ID)
	s.hold = 0
	a.loadChanged()
	if s.req.From != "" {
		a.local.Places.SpilledIn.Count(s.began, &s.req.Request, 1)
	}
	if !s.policy.IsCrashSuspect() {
		s.write()
		return
	}
	s.after(checkLatency, func() {
		if s.lease == lease {
			s.write()
		}
	})
}

// checkLatency is the time that the health check of a wary request's next pod takes.
const checkLatency = 5 * time.Millisecond

// write passes the request to the pod that it has claimed.
func (s *exchange) write() {
	a, p, lease := s.agent, s.pod, s.lease
	if p == nil || p.state == dead || p.state == loading || p.state == terminating {
		s.after(0, s.onConnRefused)
		return
	}
	p.exchanges = append(p.exchanges, s)
	s.caller.notify(requestEvent{sent: true})
	fails := s.work.invalid || a.w.net.Chance(p.fails)
	if fails || p.stalls > 0 {
		s.caller.notify(requestEvent{harm: &Harm{Region: a.region.spec.Name, Model: s.req.Model, Stalled: !fails}})
	}
	if fails {
		s.after(errorLatency, func() { s.failed(lease) })
		return
	}
	seq := &gpu.Sequence{
		Model: s.req.Model, Prompt: s.work.prompt + s.delivered, Answer: max(1, s.work.answer-s.delivered), Begins: s.work.prefixes, Talk: s.work.conversation,
	}
	seq.First = func() {
		if s.seq == seq {
			s.onFirstToken()
		}
	}
	seq.Done = func() {
		if s.seq == seq {
			s.finished()
		}
	}
	if s.work.streams {
		seq.Output = func() {
			if s.seq == seq {
				lease.Progress().Mark()
				s.caller.notify(requestEvent{output: true})
			}
		}
	}
	s.seq = seq
	p.loadOnDemand()
	p.gpu.Add(seq)
}

// errorLatency is the time a pod takes to return an error.
const errorLatency = 5 * time.Millisecond

// onFirstToken handles the pod's first token. A streamed response starts flowing to the caller now;
// a unary response waits until it is complete.
func (s *exchange) onFirstToken() {
	if s.work.streams {
		s.lease.RecordFirstToken(s.now(), s.now().Sub(s.began), s.work.prompt*bytesPerToken)
		s.streaming, s.flowing = true, s.now()
		s.agent.loadChanged()
		s.agent.heardFrom(s.pod)
		s.sendFirstByte(place.Place{Pod: s.lease})
	}
	if s.work.fatal {
		s.after(0, s.pod.kill)
	}
}

// sendFirstByte handles the start of a valid response from a pod or another region.
func (s *exchange) sendFirstByte(from place.Place) {
	s.dropCopy()
	s.policy.Served(s.now(), from)
	if !s.started {
		s.req.LastResort = nil
		s.startResponse()
	}
}

// startResponse sends the first byte to the caller.
func (s *exchange) startResponse() {
	s.started, s.waited = true, s.now().Sub(s.begun)
	s.caller.first()
}

// finished handles a complete response from the pod.
func (s *exchange) finished() {
	p, lease := s.pod, s.lease
	lease.Progress().Mark()
	s.release(core.EndServed)
	s.agent.observe(p, core.SawServed)
	s.sendFirstByte(place.Place{Pod: lease})
	s.end(served)
}

// release returns the pod's lease with the attempt's outcome.
func (s *exchange) release(how core.End) {
	out := core.Outcome{
		End: how, Took: s.now().Sub(s.began), SawBytes: s.started, Prompt: s.work.prompt * bytesPerToken,
		Answer: s.pod.responseBytes(s.work.answer), Parts: s.work.streams,
	}
	if s.streaming {
		out.TTFT = s.flowing.Sub(s.began)
	}
	if how == core.EndServed {
		out.TTFT = cmp.Or(out.TTFT, out.Took)
		s.caller.notify(requestEvent{cached: s.seq.Cached})
		if !s.pod.spec.HidesCached {
			s.cached = s.seq.Cached
		}
		out.PromptTokens, out.CachedTokens = s.cacheReport()
		if out.PromptTokens > 0 && !s.pod.spec.NoText {
			out.OutputTokens = s.work.answer
		}
	}
	s.reportWork(&out)
	s.setFairShare(0)
	s.search.Ran(out.Took, s.started && s.seq != nil)
	lease, p := s.lease, s.pod
	if how.Resumable() && (s.seq != nil || how == core.EndFailed) {
		s.search.Failed(place.Place{Pod: lease}, how, s.streaming)
	}
	s.lease, s.seq, s.pod, s.streaming = nil, nil, nil, false
	if p != nil {
		if i := slices.Index(p.exchanges, s); i >= 0 {
			p.exchanges = slices.Delete(p.exchanges, i, i+1)
		}
	}
	lease.Done(s.now(), out)
	s.agent.loadChanged()
	if s.agent.w.balancer != nil {
		s.agent.region.wakeQueues(s.req.Model)
	}
	if s.req.From != "" {
		s.agent.local.Places.SpilledIn.Count(s.now(), &s.req.Request, -1)
	}
}

// onConnRefused handles an attempt that was never sent because the pod refused the connection.
func (s *exchange) onConnRefused() {
	if s.lease == nil {
		return
	}
	p, r := s.pod, s.result(retry.Unsent, retry.Lost)
	observed := core.SawRefused
	if p != nil && p.state == terminating {
		r.Cause, observed = retry.NotBegun, core.SawClosed
	}
	s.release(core.EndPodLost)
	if p != nil {
		s.agent.observe(p, observed)
	}
	s.decide(r, retry.Dead)
}

// failed handles an error response from a pod.
func (s *exchange) failed(lease *pool.Lease) {
	if s.lease == lease {
		r := s.result(retry.Answered, retry.Erred)
		s.release(core.EndFailed)
		s.decide(r, retry.Alive)
	}
}

// onPodLost handles the death of the pod that was serving the request.
func (s *exchange) onPodLost() {
	p, r := s.pod, s.result(retry.Sent, retry.Lost)
	s.countTokens()
	s.release(core.EndPodLost)
	s.agent.observe(p, core.SawLost)
	s.decide(r, retry.Dead)
}

// countTokens adds the tokens streamed by the current attempt to the delivered total.
func (s *exchange) countTokens() {
	if s.seq != nil && s.started {
		s.delivered += s.tokensShown()
	}
}

// spillTo forwards the request to another region.
func (s *exchange) spillTo(lease place.SpillLease) {
	w := s.agent.w
	s.spillLease, s.began, s.hold = lease, s.now(), 0
	to := w.byName[lease.Region()]
	bytes := (s.work.prompt + s.delivered) * bytesPerToken
	rtt := w.net.Peer(s.agent.region.index, to.index)
	w.upload(s.agent.region, to, bytes, rtt, func() bool { return !s.over && s.spillLease == lease }, func() { s.arrive(to) })
}

// arrive delivers a spilled request to the other region's gateway.
func (s *exchange) arrive(to *region) {
	w, from := s.agent.w, s.agent.region
	switch {
	case !w.connects(from, to):
		s.after(proxy.DefaultLimits().Dial, func() { s.spillFailed(retry.Unreached) })
	case to.down:
		s.after(w.net.Peer(from.index, to.index)/2, func() { s.spillFailed(retry.Lost) })
	default:
		s.caller.notify(requestEvent{moved: true, region: to.index})
		req := s.req
		req.From, req.Tried = from.spec.Name, nil
		rest := s.work
		rest.prompt, rest.answer = rest.prompt+s.delivered, max(1, rest.answer-s.delivered)
		rest.killed = s.policy.IsCrashSuspect()
		h := &spillCaller{origin: s, at: to, lease: s.spillLease}
		s.after(w.net.SteadyPeer(from.index, to.index)/2, func() { h.lease.Uploaded(s.now()) })
		h.remote = to.nextAgent().enter(req, rest, h, s.askForTurn())
		if !h.remote.over {
			s.remote = h.remote
		}
	}
}

// spillFailed handles a spillover attempt that the other region did not start.
func (s *exchange) spillFailed(cause retry.Cause) {
	if s.spillLease == nil {
		return
	}
	r := s.result(retry.Unsent, cause)
	end := core.EndPodLost
	if cause == retry.NoRoom {
		end = core.EndNotStarted
	}
	s.spillLease, s.remote = nil, nil
	r.Dest.Done(s.now(), core.Outcome{End: end})
	s.decide(r, retry.Alive)
}

// spillCaller relays events of a spilled request back to the agent that forwarded it.
type spillCaller struct {
	origin  *exchange
	at      *region
	lease   place.SpillLease
	remote  *exchange     // the request at the remote agent
	arrives time.Duration // when the latest part of the response does
}

// later schedules the callback to run after the one-way network delay from the remote region, unless the request
// has left that by then.
func (h *spillCaller) later(do func()) {
	h.origin.after(h.delay(), func() {
		if h.origin.spillLease == h.lease {
			do()
		}
	})
}

// delay samples the time in which the next part of the response arrives. It does not overtake one that was sent again.
func (h *spillCaller) delay() time.Duration {
	w, home := h.origin.agent.w, h.origin.agent.region.index
	delay := w.net.Reply(h.at.index, home)
	if w.net.Link(h.at.index, home) != nil {
		delay = max(delay, h.arrives-w.clock.Now())
	}
	h.arrives = w.clock.Now() + delay
	return delay
}

func (h *spillCaller) first() {
	h.later(func() {
		h.origin.flowing = h.origin.now()
		h.origin.sendFirstByte(place.Place{Region: h.lease})
	})
}

func (h *spillCaller) ended(how outcome) {
	h.later(func() {
		s := h.origin
		if how == busy && h.remote.turn.over && !s.agent.pool.HasPodInRotation(s.req.Model) { // the queue's refusal is the client's
			s.abandon(core.EndNotStarted)
			s.reject()
			return
		}
		if how == busy {
			s.spillFailed(retry.NoRoom)
			return
		}
		r := s.result(retry.Answered, retry.Final)
		out := core.Outcome{End: core.EndPodLost, SawBytes: s.started}
		switch {
		case how == served:
			out.End = core.EndServed
			out.PromptTokens, out.CachedTokens = h.remote.cacheReport()
		case how == erred:
			out.End, r.Cause = core.EndFailed, retry.Erred
		case h.remote.agent.ended:
			r = s.result(retry.Sent, retry.Lost)
		case h.remote.started:
			r.Cause = retry.Told
		}
		s.spillLease, s.remote = nil, nil
		h.lease.Done(s.now(), out)
		if how == served {
			s.sendFirstByte(r.Dest)
			s.end(served)
			return
		}
		s.search.Ran(s.now().Sub(s.began), s.started)
		s.delivered += h.remote.delivered
		s.decide(r, retry.Alive)
	})
}

func (h *spillCaller) notify(n requestEvent) { h.origin.caller.notify(n) }
