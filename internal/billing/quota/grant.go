package quota

import (
	"slices"
	"time"
)

// Grant represents an admitted request. While the request runs, the grant reserves the most that it can use. It is not safe
// for concurrent use.
type Grant struct {
	ledger  *Ledger
	counter *counter
	limits  Limits
	at      millis // when the request started
	slot    millis // At of the slot that counts its input
	size    Size
	maximum int64 // the most tokens that the request can use
	pending bool  // the key has a limit on tokens, and Use has not been called
	holds   bool  // the request is in its counter's reservation
	urgent  bool  // the key was close to a limit

	onlyReserves bool // the grant is from [Ledger.Reserve]
}

// begin counts an admitted request, and adds it to used.
func (g *Grant) begin(used *load, starts bool) {
	l, c, limits := g.ledger, g.counter, g.limits
	c.open++
	l.outbox.open++
	if limits.RequestsPerMinute > 0 || limits.TokensPerMinute > 0 {
		s := c.slot(l.now)
		c.raise(s, s.Requests+1, s.Tokens)
		c.unsent |= s.bit()
		used.requests++
		used.clears = max(used.clears, s.At+window-l.now)
		g.slot = s.At
	}
	g.pending = limits.TokensPerMinute > 0 || limits.TokensPerDay > 0
	if g.pending && starts {
		g.hold()
	}
	g.urgent = reached(limits.RequestsPerMinute, 2*used.requests) || reached(limits.ConcurrentStreams, 2*(used.open+1)) || g.nearsTokenLimit(used)
	l.changed(c, g.urgent)
}

// nearsTokenLimit reports whether peers should hear of the request at once. used does not include its reservation.
func (g *Grant) nearsTokenLimit(used *load) bool {
	committed := used.ceiling + g.maximum
	return reached(g.limits.TokensPerMinute, 2*(used.tokens+committed)) || reached(g.limits.TokensPerDay, used.today+2*committed)
}

// Reserve checks a request that has waited against the limits on tokens that its key has by now, and reserves its tokens if
// it may start. The request has already been counted toward the other limits.
func (g *Grant) Reserve(now time.Time, limits Limits) Decision {
	l, c := g.ledger, g.counter
	if c == nil || !g.pending || g.holds {
		return Decision{}
	}
	l.lock(now)
	defer l.mu.Unlock()
	a, used := l.loadOf(c.account.key)
	d := l.check(now, a, Limits{TokensPerMinute: limits.TokensPerMinute, TokensPerDay: limits.TokensPerDay}, used, g.size)
	if d.Exceeded == "" {
		g.at, g.slot, g.maximum = l.now, l.now, a.estimate.maximum(g.size)
		g.urgent = g.urgent || g.nearsTokenLimit(&used)
		g.hold()
		l.changed(c, g.urgent)
	}
	return d
}

// Release gives up the reservation of a request that waits, until the next call of [Grant.Reserve].
func (g *Grant) Release(now time.Time) {
	if l := g.ledger; g.holds {
		l.lock(now)
		defer l.mu.Unlock()
		g.release()
		l.changed(g.counter, g.urgent)
	}
}

func (g *Grant) share() share { return share{g.maximum, g.size.Outranked} }

// hold adds the request to its counter's reservation.
func (g *Grant) hold() {
	c := g.counter
	i, _ := slices.BinarySearchFunc(c.shares, g.share(), share.compare)
	c.shares = slices.Insert(c.shares, i, g.share())
	g.holds = true
	c.changeReservation(g.size.Input, g.maximum)
}

// release undoes hold, if the request is in the reservation.
func (g *Grant) release() {
	if !g.holds {
		return
	}
	c := g.counter
	i, _ := slices.BinarySearchFunc(c.shares, g.share(), share.compare)
	c.shares = slices.Delete(c.shares, i, i+1)
	g.holds = false
	c.changeReservation(-g.size.Input, -g.maximum)
}

func (c *counter) changeReservation(input, maximum int64) {
	c.prompts += input
	c.ceiling += maximum
	c.reserved = min(c.account.estimate.total(int64(len(c.shares)), c.prompts), c.ceiling)
}

// Use counts tokens that the request has used. The first call replaces the request's reservation, and its output
// is taken to have been generated evenly since the request was admitted. A long-lived stream may call
// Use again; those tokens count from the time of the call.
func (g *Grant) Use(now time.Time, tokens int64) {
	l, c := g.ledger, g.counter
	if c == nil || tokens <= 0 {
		return
	}
	tokens = min(tokens, MaxCount)
	l.lock(now)
	defer l.mu.Unlock()
	since := l.now
	if g.pending {
		since, g.pending = g.slot, false
		output, estimate := tokens-g.size.Input, &c.account.estimate
		if estimate.observe(output, l.now-g.at); g.size.Output == 0 && g.size.Choices > 0 {
			estimate.observeUnstated(output / g.size.Choices)
		}
		g.release()
	}
	if !g.onlyReserves {
		l.count(c, g.limits, since, min(g.size.Input, tokens), tokens)
	}
	l.changed(c, g.urgent)
}

// End marks the request as finished. Further calls on the grant have no effect.
func (g *Grant) End(now time.Time) {
	l, c := g.ledger, g.counter
	if c == nil {
		return
	}
	l.lock(now)
	defer l.mu.Unlock()
	g.release()
	c.open--
	l.outbox.open--
	l.changed(c, g.urgent)
	g.counter = nil
}
