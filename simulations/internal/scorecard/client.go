package scorecard

import (
	"cmp"
	"fmt"
	"net/netip"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations/engine"
)

// These are the defaults of OpenAI's SDKs.
const (
	patientTimeout = 10 * time.Minute
	retries        = 2
	firstBackoff   = 500 * time.Millisecond
)

// client makes one call. Its timeout is for each read.
type client struct {
	run     *run
	outcome outcome
	retried int
	ended   func()
}

func (r *run) call(c call, ended func()) {
	c.at = r.clock.Now()
	(&client{run: r, outcome: outcome{call: c}, ended: ended}).attempt()
}

func (c *client) attempt() {
	r := c.run
	heard, over := r.clock.Now(), false
	// The choice does not use r.rng, so that it is the same for every policy.
	to := r.proxies[(c.outcome.prompt+c.outcome.tokens/2+int(heard/time.Microsecond)/7)%len(r.proxies)]
	if k := c.outcome.tenant; k != nil && k.entrance == OneGateway {
		to = r.proxies[k.number%len(r.proxies)]
	}
	hangUp := to(c.outcome.call, engine.Listener{
		Output: func() {
			heard = r.clock.Now()
			c.outcome.first = cmp.Or(c.outcome.first, heard-c.outcome.at)
		},
		Done: func(cached int) {
			over = true
			c.outcome.cached = cached
			c.end()
		},
		Failed: func(retryAfter time.Duration) {
			over = true
			c.retry(retryAfter)
		},
	})
	var watch func()
	watch = func() {
		switch due := heard + cmp.Or(r.Timeout, patientTimeout); {
		case over:
		case due > r.clock.Now():
			r.clock.At(due, watch)
		default:
			hangUp()
			c.retry(0)
		}
	}
	watch()
}

func (c *client) retry(after time.Duration) {
	if c.run.Timeout == 0 || c.retried == retries || c.outcome.first > 0 {
		c.outcome.failed = true
		c.end()
		return
	}
	c.run.clock.After(cmp.Or(after, firstBackoff<<c.retried), c.attempt)
	c.retried++
}

func (c *client) end() {
	r := c.run
	c.outcome.took = r.clock.Now() - c.outcome.at
	c.outcome.first = cmp.Or(c.outcome.first, c.outcome.took)
	r.outcomes = append(r.outcomes, c.outcome)
	r.open--
	c.ended()
}

// request returns what the client of a call sends.
func (w Workload) request(c call) engine.Call {
	req := core.Query{Request: core.Request{Model: modelName(c.model), Frontend: core.OpenAI, Key: "job", Replayable: true, Streams: c.streamed}}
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
	case c.chat && w.Clients == HighChat:
		req.Class = core.ClassHigh
	case !c.chat && w.Clients == LowJob:
		req.Class = core.ClassLow
	}
	prefixes, conversation := c.texts()
	return engine.Call{
		Request: req, Prompt: c.prompt, Answer: c.tokens, Prefixes: prefixes, Conversation: conversation,
		Timeout: w.statedTimeout(), NoText: !w.Engine.generates(), Forwarded: c.tenant != nil && c.tenant.entrance == Forwarded,
	}
}

// statedTimeout returns the timeout that clients tell the gateway, or 0.
func (w Workload) statedTimeout() time.Duration {
	if !w.StatesTimeout {
		return 0
	}
	return cmp.Or(w.Timeout, patientTimeout)
}
