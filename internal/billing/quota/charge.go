package quota

import "time"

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
