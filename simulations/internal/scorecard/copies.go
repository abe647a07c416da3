package scorecard

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/evict"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// checkSuspicions sends the canaries that the pool asks for, and reviews the requests on silent pods.
func (g *gateway) checkSuspicions() {
	now := g.run.clock.Time()
	for _, c := range g.pool.Canaries(now) {
		g.sendCanary(c)
	}
	for _, p := range g.run.pods {
		held := g.attempts[p]
		if len(held) == 0 || held[0].lease.Condition(now).Health == evict.Working {
			continue
		}
		for _, a := range slices.Clone(held) {
			if a.copy == nil {
				a.review()
			}
		}
	}
}

func (g *gateway) sendCanary(c pool.Canary) {
	r, p := g.run, g.run.pod(c.Pod.ID)
	j := &job{call: call{prompt: 2, tokens: 1}}
	report := func(sight core.ObservationKind) {
		if !j.gone {
			j.gone = true
			g.pool.CanaryDone(r.clock.Time(), c, sight)
		}
	}
	mayInterrupt := r.Tells == TellsNothing && len(g.attempts[p]) > 0
	if mayInterrupt || r.Engine == OnDemand || !r.Engine.generates() {
		report(0)
		return
	}
	r.forward(p, j, func() { report(core.SawReady) })
	r.clock.After(pool.CanaryTimeout, func() { report(core.SawTimeout) })
}

// review starts a copy if the request is in doubt. A copy also stands in for a move.
func (a *attempt) review() {
	g, now := a.gateway, a.now()
	r := evict.Request{
		Mobility:   evict.Restartable,
		Silence:    now.Sub(a.heard),
		EveryToken: g.run.Tells != TellsNothing && g.run.Engine != OnDemand,
		Copies:     a.copies,
		SinceCopy:  now.Sub(a.copied),
		Credit:     g.copies.Credit(now, a.request.Model),
		Elsewhere:  g.pool.HasAlternative(a.request, a.pod.id),
	}
	r.Usual = a.lease.UsualWait(now, a.request.PromptBytes, a.job.streamed && r.EveryToken)
	if a.first > 0 {
		r.Stage, r.Mobility = evict.Flowing, evict.Resumable
	}
	if action, why := evict.Decide(a.lease.Condition(now), r); action != evict.Stay && r.Elsewhere {
		a.startCopy(why)
	}
}

func (a *attempt) startCopy(why evict.Reason) {
	g := a.gateway
	c := &attempt{exchange: a.exchange, job: job{call: a.job.call}, request: a.request}
	if a.first > 0 {
		c.job.prompt += a.job.made
		c.job.tokens = max(1, c.job.tokens-a.job.made)
	}
	c.search = a.search.Fork(&c.request)
	c.search.Ban(place.Place{Pod: a.lease})
	a.copy = c
	c.enter(c.search.QueuedCopy(g.limits.LongestWait), func(now time.Time, line admit.QueueState) admit.TryResult {
		if !evict.KeepsWaiting(a.lease.Condition(now), why, g.copies.Credit(now, a.request.Model)) {
			return admit.Done
		}
		verdict := c.search.TryCopy(now, line)
		if verdict == admit.Done {
			g.copies.Begin(a.request.Model)
			a.copies++
			a.copied = now
		}
		return verdict
	})
}

// prevail ends the other attempt of a request, because this one has output.
func (a *attempt) prevail() {
	if a != a.copy {
		a.dropCopy()
		return
	}
	original := a.current
	a.current, a.copy, a.copies = a, nil, 0
	a.gateway.copies.End(a.now(), a.request.Model, true)
	original.release(core.EndClientGone)
}

func (x *exchange) dropCopy() {
	c, g := x.copy, x.gateway
	if c == nil {
		return
	}
	x.copy = nil
	if found, _ := c.search.Found(); !found.None() {
		g.copies.End(x.now(), c.request.Model, false)
		g.copies.Waste(c.request.Model, x.now().Sub(x.copied))
		if !x.current.pod.frozen {
			g.run.needless += c.job.made
		}
	}
	c.release(core.EndClientGone)
}
