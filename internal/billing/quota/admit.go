package quota

import "time"

// Reason names the limit that a request exceeded.
type Reason string

// The reasons, one for each limit that [Ledger.Admit] checks.
const (
	Requests    Reason = "limit-requests"
	Streams     Reason = "limit-streams"
	Tokens      Reason = "limit-tokens"
	DailyTokens Reason = "limit-daily-tokens"
	// Reserved means that requests in progress may use up a daily or monthly limit. The caller may wait for them.
	Reserved Reason = "limit-reserved"
)

// unknownWait is the retry delay when it depends on how requests in progress end.
const unknownWait = time.Second

// Decision is the result of [Ledger.Admit].
type Decision struct {
	// Exceeded is empty if the request was admitted. If several limits were exceeded, it is the one
	// with the longest wait.
	Exceeded Reason
	// RetryAfter is the whole number of seconds after which the key is within all of its limits, provided
	// that it sends nothing else meanwhile. It is one second if that depends on requests in progress.
	RetryAfter time.Duration
	// Requests is the state of the request limit, and Tokens that of the token limit with less left.
	// An admitted request is included in Requests, but its tokens, which are not known yet, are not.
	Requests, Tokens Allowance
}

// Allowance is the state of one limit. Limit is zero if the key has no such limit.
type Allowance struct {
	Limit, Remaining int64
	// Reset is the time until everything counted so far has expired.
	Reset time.Duration
}

// Grant represents an admitted request. It is not safe for concurrent use.
type Grant struct {
	ledger  *Ledger
	counter *counter
	limits  Limits
	at      millis // time of admission
	slot    millis // At of the slot that counts the request
	size    Size
	maximum int64 // the most tokens that the request can use
	pending bool  // the request's estimate is reserved, because Use has not been called
	urgent  bool  // the key was close to a limit

	onlyReserves bool // the grant is from [Ledger.Reserve]
}

// Admit checks a request against the limits of the key with the given ID, and counts the request if
// it is within them. The grant is nil if the request is refused; otherwise the caller must call
// [Grant.End]. A refused request is not counted.
//
// A request's tokens are known only when it ends, so a limit per minute makes two checks. Some tokens must be left
// after those that the requests in progress are expected to use, which keeps a busy key close to its limit. And
// if all of them use their maximum, the key must exceed the limit by no more than the limit, or than this
// request's maximum if that is larger. A daily limit follows [CheckPeriod].
func (l *Ledger) Admit(now time.Time, id string, limits Limits, size Size) (*Grant, Decision) {
	key := hash(id)
	l.lock(now)
	defer l.mu.Unlock()
	a, used := l.loadOf(key)
	d := l.check(now, a, limits, used, size)
	var g *Grant
	if d.Exceeded == "" {
		c := l.counter(key, l.self)
		g = &Grant{ledger: l, counter: c, limits: limits, at: l.now, size: size, maximum: c.account.estimate.maximum(size)}
		g.begin(&used)
	}
	clears := time.Duration(used.clears) * time.Millisecond
	d.Requests = allowance(limits.RequestsPerMinute, used.requests, clears)
	d.Tokens = allowance(limits.TokensPerMinute, used.tokens+used.reserved, clears)
	day := allowance(limits.TokensPerDay, used.today+used.reserved, untilMidnight(now))
	if day.Limit > 0 && (d.Tokens.Limit == 0 || day.Remaining <= d.Tokens.Remaining) {
		d.Tokens = day
	}
	return g, d
}

// Used returns what the key with the given ID has used of each limit, without the tokens of requests in progress. Except
// for the day's tokens, the ledger counts only what the key's limits need.
func (l *Ledger) Used(now time.Time, id string) Limits {
	key := hash(id)
	l.lock(now)
	defer l.mu.Unlock()
	_, u := l.loadOf(key)
	return Limits{RequestsPerMinute: u.requests, ConcurrentStreams: u.open, TokensPerMinute: u.tokens, TokensPerDay: u.today}
}

// Allows reports whether [Ledger.Admit] would admit a request. It counts nothing.
func (l *Ledger) Allows(now time.Time, id string, limits Limits, size Size) bool {
	key := hash(id)
	l.lock(now)
	defer l.mu.Unlock()
	a, used := l.loadOf(key)
	return l.check(now, a, limits, used, size).Exceeded == ""
}

func allowance(limit, used int64, reset time.Duration) Allowance {
	return Allowance{Limit: limit, Remaining: max(0, limit-used), Reset: reset}
}

// untilMidnight returns the time until the next UTC day, rounded up to whole seconds.
func untilMidnight(now time.Time) time.Duration {
	return time.Duration(secondsPerDay-now.Unix()%secondsPerDay) * time.Second
}

// reached reports whether a limit is set and used up.
func reached(limit, used int64) bool { return limit > 0 && used >= limit }

// CheckPeriod is the rule of all daily and monthly limits: a request may start if something is left after the most that the
// requests in progress can use. Only the last request to be admitted can then exceed the limit. The result is usedUp,
// [Reserved], or "" if the request may start.
func CheckPeriod(limit, spent, reserved int64, usedUp Reason) Reason {
	switch {
	case reached(limit, spent):
		return usedUp
	case reached(limit, spent+reserved):
		return Reserved
	default:
		return ""
	}
}

// overcommitted reports whether a request with the given maximum could take a key too far beyond a limit per minute,
// of which up to committed tokens are taken.
func overcommitted(limit, committed, maximum int64) bool {
	return reached(limit, committed) && committed+maximum > 2*limit
}

// check returns the limit that a key has reached, if any, and how long the key must wait.
func (l *Ledger) check(now time.Time, a *account, limits Limits, used load, size Size) Decision {
	var d Decision
	refuse := func(why Reason, wait time.Duration) {
		if wait > d.RetryAfter {
			d.Exceeded, d.RetryAfter = why, wait
		}
	}
	daily := CheckPeriod(limits.TokensPerDay, used.today, used.ceiling, DailyTokens)
	if daily == DailyTokens {
		refuse(DailyTokens, untilMidnight(now))
	}
	if reached(limits.RequestsPerMinute, used.requests) {
		refuse(Requests, l.timeToExpire(a, used.requests-limits.RequestsPerMinute+1, func(s Slot) int64 { return s.Requests }))
	}
	if reached(limits.TokensPerMinute, used.tokens+used.reserved) {
		wait := unknownWait
		if excess := used.tokens + used.reserved - limits.TokensPerMinute + 1; excess <= used.tokens || used.tokens >= limits.TokensPerMinute {
			wait = l.timeToExpire(a, excess, func(s Slot) int64 { return s.Tokens })
		}
		refuse(Tokens, wait)
	}
	if overcommitted(limits.TokensPerMinute, used.tokens+used.ceiling, a.estimate.maximum(size)) {
		refuse(Tokens, unknownWait)
	}
	if reached(limits.ConcurrentStreams, used.open) {
		refuse(Streams, unknownWait)
	}
	if daily == Reserved { // last, so that no request waits that another limit refuses
		refuse(Reserved, unknownWait)
	}
	return d
}

// timeToExpire returns the whole seconds until the given amount of a key's requests or tokens has
// left the window. The result is at most a minute.
func (l *Ledger) timeToExpire(a *account, amount int64, of func(Slot) int64) time.Duration {
	var expiring [window / second]int64 // the amount that expires within each of the coming seconds
	for _, c := range a.counters {
		now := c.sourceTime(l.now)
		for _, s := range c.slots {
			expiring[min(s.At+window-now-1, window-1)/second] += of(s)
		}
	}
	for i, n := range expiring {
		if amount -= n; amount <= 0 {
			return time.Duration(i+1) * time.Second
		}
	}
	return time.Minute
}

// begin counts an admitted request, and adds it to used.
func (g *Grant) begin(used *load) {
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
	if limits.TokensPerMinute > 0 || limits.TokensPerDay > 0 {
		g.pending = true
		g.reserve(1)
	}
	committed := used.ceiling + g.maximum
	g.urgent = reached(limits.RequestsPerMinute, 2*used.requests) || reached(limits.ConcurrentStreams, 2*(used.open+1)) ||
		reached(limits.TokensPerMinute, 2*(used.tokens+committed)) || reached(limits.TokensPerDay, used.today+2*committed)
	l.changed(c, g.urgent)
}

// reserve adds the request to its counter's reservation if sign is 1, and removes it if sign is -1.
func (g *Grant) reserve(sign int64) {
	c := g.counter
	c.pending += sign
	c.prompts += sign * g.size.Input
	c.ceiling += sign * g.maximum
	c.reserved = min(c.account.estimate.total(c.pending, c.prompts), c.ceiling)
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
		g.reserve(-1)
	}
	if !g.onlyReserves {
		l.count(c, g.limits, since, min(g.size.Input, tokens), tokens)
	}
	l.changed(c, g.urgent)
}

// Charge counts tokens that a key has just used outside any grant.
func (l *Ledger) Charge(now time.Time, id string, limits Limits, tokens int64) {
	if tokens <= 0 {
		return
	}
	key := hash(id)
	l.lock(now)
	defer l.mu.Unlock()
	c := l.counter(key, l.self)
	l.count(c, limits, l.now, 0, min(tokens, MaxCount))
	l.changed(c, false)
}

// outputStep is the resolution with which a request's output is spread over its duration. It bounds the slots that
// one request changes.
const outputStep = 5 * second

// count adds tokens to one of this process's counters. Of those, input were used at the time since, and the rest
// evenly from then until now.
func (l *Ledger) count(c *counter, limits Limits, since millis, input, tokens int64) {
	if c.expire(l.now); limits.TokensPerMinute > 0 {
		usedBefore := func(t millis) int64 {
			switch {
			case t <= since:
				return 0
			case t >= l.now:
				return tokens
			default:
				return input + int64(float64(tokens-input)*float64(t-since)/float64(l.now-since))
			}
		}
		expired := max(0, l.now-since-window+outputStep) / outputStep
		for at := since + expired*outputStep; at == since || at < l.now; at += outputStep {
			s := c.slot(at)
			c.raise(s, s.Requests, min(s.Tokens+usedBefore(at+outputStep)-usedBefore(at), MaxCount))
			c.unsent |= s.bit()
		}
	}
	l.addToDay(c, tokens)
}

// addToDay adds to the count of the current period in one of this process's counters.
func (l *Ledger) addToDay(c *counter, tokens int64) {
	if c.day >= l.today {
		tokens = min(tokens+c.dayTokens, MaxCount)
	}
	if c.day > l.today+1 { // the clock was set back, so the count must move to the correct day
		c.day = l.today
	}
	l.raiseDay(c, max(l.today, c.day), tokens)
}

// End marks the request as finished. Further calls on the grant have no effect.
func (g *Grant) End(now time.Time) {
	l, c := g.ledger, g.counter
	if c == nil {
		return
	}
	l.lock(now)
	defer l.mu.Unlock()
	if g.pending {
		g.reserve(-1)
	}
	c.open--
	l.outbox.open--
	l.changed(c, g.urgent)
	g.counter = nil
}
