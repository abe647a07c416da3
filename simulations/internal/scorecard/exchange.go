package scorecard

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/admit"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/proxy/place"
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
	request     regions.Request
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
	a.search = place.Search{Places: &g.places, Request: &a.request, BusyWait: g.limits.BusyWaitLimit(a.request)}
	if c.tenant != nil && c.tenant.entrance == Forwarded {
		a.arriveForwarded()
	}
	x.current = a
	g.pool.Arrive(a.request.Model)
	a.search.Begin(x.arrived)
	a.enter(a.search.Queued(x.arrived, g.limits.WaitLimit(a.request)), a.search.Try)
	return func() {
		x.dropCopy()
		x.current.reportWait(x.current.first == 0)
		x.current.release(regions.EndClientGone)
	}
}

func (r *run) request(c call) regions.Request {
	req := regions.Request{
		Model: modelName(c.model), Frontend: regions.OpenAI, Key: "job", Replayable: true,
		Streams: c.streamed, PromptBytes: c.prompt * bytesPerToken,
	}
	if r.StatesTimeout {
		req.Timeout = cmp.Or(r.Timeout, patientTimeout)
	}
	if c.tenant != nil {
		req.Key = strconv.Itoa(c.tenant.number)
	}
	if c.chat {
		req.Key = "chat"
	}
	switch {
	case c.chat && r.Clients == HighChat:
		req.Class = regions.ClassHigh
	case !c.chat && r.Clients == LowJob:
		req.Class = regions.ClassLow
	}
	r.requests++
	if r.Engine.generates() {
		req.Blocks = c.blocks(r.requests)
		req.Prefix = req.Blocks
	}
	return req
}

func (x *exchange) now() time.Time { return x.gateway.run.clock.Time() }

// enter waits in the queue, as [admit.Admission.Enter] does.
func (a *attempt) enter(req regions.Request, try admit.Try) {
	g, clock := a.gateway, &a.gateway.run.clock
	leave := func(_ time.Time, err error) {
		a.ticket = nil
		clock.After(0, func() { a.dispatch(err) })
	}
	a.count(1)
	var err error
	if a.ticket, err = g.queues.Offer(a.now(), req, a.arrived, try, leave); a.ticket == nil {
		leave(a.now(), err)
		return
	}
	if a.ticket.Polls() {
		clock.Every(clock.Now()+g.limits.Poll, g.limits.Poll, func() bool { return g.queues.Poll(a.now(), req.Model) })
	}
	var expire func()
	expire = func() {
		switch {
		case a.ticket == nil:
		case a.ticket.Due().After(a.now()), a.ticket.Extend(a.now()):
			clock.After(a.ticket.Due().Sub(a.now()), expire)
		default:
			leave(a.now(), g.queues.Withdraw(a.now(), a.ticket, admit.Late))
		}
	}
	expire()
}

// count tells the queue how many places the attempt holds or waits for.
func (a *attempt) count(places int) {
	if a.gateway.run.order == ByTurns {
		return
	}
	a.gateway.queues.Count(a.now(), &a.request, places-a.counted)
	a.counted = places
}

func (a *attempt) dispatch(err error) {
	g := a.gateway
	found, _ := a.search.Found()
	if found.None() {
		a.count(0)
	}
	switch {
	case a.job.gone && found.None():
	case a.job.gone:
		found.Done(a.now(), regions.Outcome{End: regions.EndClientGone})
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
		a.lease.Began(a.now(), a.first, a.request.PromptBytes)
		a.gateway.loadChanged()
	}
	a.to.output()
}

func (a *attempt) complete() {
	a.prevail()
	a.lease.Progress().Mark()
	a.lease.Report(a.now(), &a.request, pool.Served)
	a.reportWait(false)
	a.release(regions.EndServed)
	a.to.done()
}

func (a *attempt) reportWait(left bool) {
	sent := cmp.Or(a.sent, a.now())
	if queued, ran := sent.Sub(a.arrived), cmp.Or(a.first, a.now().Sub(sent)); queued > 0 {
		a.gateway.queues.Ended(a.now(), &a.request, queued+ran, ran, left)
	}
}

func (a *attempt) release(end regions.End) {
	g := a.gateway
	a.job.gone = true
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
	out := regions.Outcome{End: end, TTFT: a.first, Took: a.now().Sub(a.sent), Parts: a.job.streamed, Prompt: a.request.PromptBytes}
	if end == regions.EndServed {
		const envelope = 300
		out.TTFT, out.Answer = cmp.Or(a.first, out.Took), envelope+a.job.tokens*bytesPerToken
		out.PromptTokens = a.job.prompt
		if g.run.Cache == CacheReported {
			out.CachedTokens = a.job.cached
		}
		if g.run.Engine.generates() {
			g.queues.Served(a.now(), &a.request, &out, int64(a.job.tokens))
		}
	}
	out.SawBytes = out.TTFT > 0
	g.copies.Earn(a.request.Model, out.Took)
	a.lease.Done(a.now(), out)
	g.loadChanged()
}
