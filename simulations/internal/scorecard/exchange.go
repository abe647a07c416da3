package scorecard

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// exchange is a client's request at a gateway.
type exchange struct {
	gateway       *gateway
	to            listener
	arrived       time.Time
	current, copy *attempt
	copies        int
	copied        time.Time
}

// attempt is the way of a request, or of its copy, through the queue to one pod.
type attempt struct {
	*exchange
	job         job
	request     core.Query
	search      place.Search
	ticket      *admit.Ticket
	lease       *pool.Lease
	pod         *pod
	counted     int
	sent, heard time.Time
	first       time.Duration
}

func (g *gateway) send(c call, to listener) (hangUp func()) {
	x := &exchange{gateway: g, to: to, arrived: g.run.clock.Time()}
	a := &attempt{exchange: x, job: job{call: c}, request: g.run.request(c)}
	a.search = place.Search{Places: &g.places, Query: &a.request, BusyWait: g.limits.BusyWaitLimit(a.request.Request)}
	if c.tenant != nil && c.tenant.entrance == Forwarded {
		a.arriveForwarded()
	}
	x.current = a
	g.pool.CountArrival(a.request.Model)
	a.search.Begin(x.arrived)
	if a.search.Announce(x.arrived) {
		a.awaitRoom()
	} else {
		a.enter(a.queued(), a.search.Try)
	}
	return func() {
		x.dropCopy()
		x.current.reportWait(x.current.first == 0)
		x.current.release(core.EndClientGone)
	}
}

func (r *run) request(c call) core.Query {
	req := core.Query{Request: core.Request{
		Model: modelName(c.model), Frontend: core.OpenAI, Key: "job", Replayable: true,
		Streams: c.streamed, PromptBytes: c.prompt * bytesPerToken,
	}}
	if c.tenant != nil {
		req.Key, req.Team = c.tenant.nextKey()
	}
	if c.session != 0 {
		req.Affinity, req.URI = fmt.Sprint(c.session), fmt.Sprint("/", c.session)
		req.Client = netip.AddrFrom4([4]byte{198, 51, 100, byte(c.session)})
	}
	if c.chat {
		req.Key = "chat"
	}
	switch {
	case c.chat && r.Clients == HighChat:
		req.Class = core.ClassHigh
	case !c.chat && r.Clients == LowJob:
		req.Class = core.ClassLow
	}
	r.requests++
	if r.Engine.generates() {
		req.Blocks = c.blocks(r.requests)
		req.Prefix = req.Blocks
	}
	return req
}

func (x *exchange) now() time.Time { return x.gateway.run.clock.Time() }

// statedTimeout returns the timeout that clients tell the gateway, or 0.
func (r *run) statedTimeout() time.Duration {
	if !r.StatesTimeout {
		return 0
	}
	return cmp.Or(r.Timeout, patientTimeout)
}

func (a *attempt) queued() admit.Entry {
	return a.search.Queued(a.now(), a.gateway.limits.WaitLimit(a.request.Request))
}

// awaitRoom waits for room in a cache, and then for a slot.
func (a *attempt) awaitRoom() {
	g := a.gateway
	g.loadChanged()
	a.wait(core.ForCache, a.queued(), a.search.TryRoom, func(err error) {
		g.run.longestHold = max(g.run.longestHold, a.now().Sub(a.arrived))
		if err != nil || a.job.gone {
			a.dispatch(err)
			return
		}
		a.enter(a.queued(), a.search.Try)
	})
}

func (a *attempt) conclude() {
	if a.request.Announced != 0 {
		a.search.Conclude(a.now())
	}
}

// enter waits for a slot.
func (a *attempt) enter(req admit.Entry, try admit.Try) {
	a.count(1)
	a.wait(core.ForSlot, req, try, a.dispatch)
}

// wait waits in a queue, as [admit.Admission.Enter] does.
func (a *attempt) wait(resource core.Resource, req admit.Entry, try admit.Try, then func(error)) {
	queues, poll := a.gateway.queues, a.gateway.limits.PollEvery(resource)
	req.Awaits, req.Timeout = resource, a.gateway.run.statedTimeout()
	clock := &a.gateway.run.clock
	leave := func(_ time.Time, err error) {
		a.ticket = nil
		clock.After(0, func() { then(err) })
	}
	var err error
	if a.ticket, err = queues.Offer(a.now(), req, a.arrived, try, leave); a.ticket == nil {
		leave(a.now(), err)
		return
	}
	if a.ticket.Polls() {
		clock.Every(clock.Now()+poll, poll, func() bool { return queues.Poll(a.now(), req.Model, resource) })
	}
	var expire func()
	expire = func() {
		switch {
		case a.ticket == nil:
		case a.ticket.Due().After(a.now()), a.ticket.Extend(a.now()):
			clock.After(a.ticket.Due().Sub(a.now()), expire)
		default:
			leave(a.now(), queues.Withdraw(a.now(), a.ticket, admit.Late))
		}
	}
	expire()
}

// count tells the queue how many places the attempt holds or waits for.
func (a *attempt) count(places int) {
	if a.gateway.run.order == ByTurns {
		return
	}
	a.gateway.queues.Count(a.now(), &a.request.Request, places-a.counted)
	a.counted = places
}

func (a *attempt) dispatch(err error) {
	g := a.gateway
	a.conclude()
	found, _ := a.search.Found()
	if found.None() {
		a.count(0)
	}
	switch {
	case a.job.gone && found.None():
	case a.job.gone:
		found.Done(a.now(), core.Outcome{End: core.EndClientGone})
	case found.None() && a == a.copy:
		a.copy = nil
	case found.None():
		refusal, _ := errors.AsType[*admit.RefusedError](err)
		a.to.refused(cmp.Or(refusal, new(admit.RefusedError)).RetryAfter)
	default:
		a.lease, a.pod = found.Pod, g.run.pod(found.PodID())
		a.sent, a.heard = a.now(), a.now()
		g.attempts[a.pod] = append(g.attempts[a.pod], a)
		g.loadChanged()
		a.job.output = a.relay
		g.run.forward(a.pod, &a.job, a.complete)
	}
}

func (a *attempt) relay() {
	a.prevail()
	a.heard = a.now()
	a.lease.Progress().Mark()
	if a.first == 0 {
		a.first = a.now().Sub(a.sent)
		a.lease.RecordFirstToken(a.now(), a.first, a.request.PromptBytes)
		a.gateway.loadChanged()
	}
	a.to.output()
}

func (a *attempt) complete() {
	a.prevail()
	a.lease.Progress().Mark()
	a.lease.RecordResult(a.now(), &a.request.Request, pool.Served)
	a.reportWait(false)
	a.release(core.EndServed)
	a.to.hit(a.job.cached)
	a.to.done()
}

func (a *attempt) reportWait(left bool) {
	sent := cmp.Or(a.sent, a.now())
	if queued, ran := sent.Sub(a.arrived), cmp.Or(a.first, a.now().Sub(sent)); queued > 0 {
		a.gateway.queues.Ended(a.now(), &a.request.Request, queued+ran, ran, left)
	}
}

func (a *attempt) release(end core.End) {
	g := a.gateway
	a.job.gone = true
	a.conclude()
	if a.ticket != nil {
		_ = g.queues.Withdraw(a.now(), a.ticket, admit.Late) // nobody waits for the refusal
		a.ticket = nil
	}
	a.count(0)
	if a.lease == nil {
		return
	}
	i := slices.Index(g.attempts[a.pod], a)
	g.attempts[a.pod] = slices.Delete(g.attempts[a.pod], i, i+1)
	g.run.work += a.job.made
	out := core.Outcome{End: end, TTFT: a.first, Took: a.now().Sub(a.sent), Parts: a.job.streamed, Prompt: a.request.PromptBytes}
	if end == core.EndServed {
		const envelope = 300
		out.TTFT, out.Answer = cmp.Or(a.first, out.Took), envelope+a.job.tokens*bytesPerToken
		out.PromptTokens = a.job.prompt
		if g.run.Cache == CacheReported {
			out.CachedTokens = a.job.cached
		}
		if g.run.Engine.generates() {
			out.OutputTokens = a.job.tokens
			g.queues.Served(a.now(), &a.request.Request, &out, int64(a.job.tokens))
		}
	}
	out.SawBytes = out.TTFT > 0
	g.copies.Earn(a.request.Model, out.Took)
	a.lease.Done(a.now(), out)
	g.loadChanged()
}
