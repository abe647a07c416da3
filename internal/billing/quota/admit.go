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
	// Reserved means that running requests may use up a limit on tokens or money. The caller may wait for them.
	Reserved Reason = "limit-reserved"
)

// unknownWait is the retry delay when it depends on how requests in progress end.
const unknownWait = time.Second

// Decision is the result of [Ledger.Admit].
type Decision struct {
	// Exceeded is empty if the request was admitted. If several limits were exceeded, it is the one
	// with the longest wait.
	Exceeded Reason
	// ReservedOf is the limit that running requests may use up, if Exceeded is [Reserved].
	ReservedOf Reason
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

// Admit checks a request against the limits of the key with the given ID, and counts the request if
// it is within them. The grant is nil if the request is refused; otherwise the caller must call
// [Grant.End]. A refused request is not counted.
//
// A request's tokens are known only when it ends, so a limit per minute makes two checks. Some tokens must be left
// after those that the requests in progress are expected to use, which keeps a busy key close to its limit. And
// if all of them use their maximum, the key must exceed the limit by no more than the limit, or than this
// request's maximum if that is larger. A daily limit follows [CheckPeriod].
func (l *Ledger) Admit(now time.Time, id string, limits Limits, size Size) (*Grant, Decision) {
	return l.admit(now, id, limits, size, false)
}

// AdmitToWait is like [Ledger.Admit], but also admits a request whose limit is [Reserved]. Its grant then has no reservation,
// and the request must not start until [Grant.Reserve] has succeeded.
func (l *Ledger) AdmitToWait(now time.Time, id string, limits Limits, size Size) (*Grant, Decision) {
	return l.admit(now, id, limits, size, true)
}

func (l *Ledger) admit(now time.Time, id string, limits Limits, size Size, mayWait bool) (*Grant, Decision) {
	key := hash(id)
	l.lock(now)
	defer l.mu.Unlock()
	a, used := l.loadOf(key)
	d := l.check(now, a, limits, used, size)
	var g *Grant
	if d.Exceeded == "" || d.Exceeded == Reserved && mayWait {
		c := l.counter(key, l.self)
		g = &Grant{ledger: l, counter: c, limits: limits, at: l.now, size: size, maximum: c.account.estimate.maximum(size)}
		g.begin(&used, d.Exceeded == "")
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

// Check returns the reason for which [Ledger.Admit] would refuse a request, or "". It counts nothing.
func (l *Ledger) Check(now time.Time, id string, limits Limits, size Size) Reason {
	key := hash(id)
	l.lock(now)
	defer l.mu.Unlock()
	a, used := l.loadOf(key)
	return l.check(now, a, limits, used, size).Exceeded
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

// priorityFactor divides what a request may reserve of a limit, for each priority above its own that shares the limit. With
// a third, the higher priority still has room after the rest of the limit has halved.
const priorityFactor = 3

// CheckPeriod is the rule of all daily and monthly limits: a request may start if something is left after others, the most
// that the other running requests can use. Only one request can then exceed the limit. See [Size.Outranked] for
// outranked. The result is usedUp, [Reserved], or "" if the request may start.
func CheckPeriod(limit, spent, others int64, outranked int, usedUp Reason) Reason {
	if reached(limit, spent) {
		return usedUp
	}
	left := limit - spent
	for range outranked {
		left = (left + priorityFactor - 1) / priorityFactor
	}
	if limit > 0 && others >= left {
		return Reserved
	}
	return ""
}

// overcommitted reports whether a request with the given maximum could take a key too far beyond a limit per minute,
// of which up to committed tokens are taken.
func overcommitted(limit, committed, maximum int64) bool {
	return reached(limit, committed) && committed+maximum > 2*limit
}

// yields reports whether a request must wait so that each higher priority finds a tenth of a limit per minute unused. Those
// priorities' own use is in committed too, so they can take more and more. A request counts as at most half of the limit,
// because a larger one could otherwise never start.
func yields(limit, committed, maximum int64, outranked int) bool {
	return limit > 0 && outranked > 0 && committed > 0 && committed+min(maximum, limit/2) > limit-int64(outranked)*limit/10
}

// check returns the limit that a key has reached, if any, and how long the key must wait.
func (l *Ledger) check(now time.Time, a *account, limits Limits, used load, size Size) Decision {
	var d Decision
	refuse := func(why Reason, wait time.Duration) {
		if wait > d.RetryAfter {
			d.Exceeded, d.RetryAfter = why, wait
		}
	}
	maximum := a.estimate.maximum(size)
	daily := CheckPeriod(limits.TokensPerDay, used.today, used.others(share{maximum, size.Outranked}), size.Outranked, DailyTokens)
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
	if overcommitted(limits.TokensPerMinute, used.tokens+used.ceiling, maximum) {
		refuse(Tokens, unknownWait)
	}
	if reached(limits.ConcurrentStreams, used.open) {
		refuse(Streams, unknownWait)
	}
	switch {
	case d.Exceeded != "": // no request waits that another limit refuses
	case daily == Reserved:
		d = Decision{Exceeded: Reserved, ReservedOf: DailyTokens, RetryAfter: unknownWait}
	case yields(limits.TokensPerMinute, used.tokens+used.ceiling, maximum, size.Outranked):
		d = Decision{Exceeded: Reserved, ReservedOf: Tokens, RetryAfter: unknownWait}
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
