package quota

import (
	"cmp"
	"slices"
)

const (
	second millis = 1000
	// window is the period that the per-minute limits cover.
	window = 60 * second
)

// account holds all counts for one key.
type account struct {
	key      uint64
	counters []*counter
	estimate estimator
}

// counter holds what one source, a single run of an agent, has admitted for one key.
type counter struct {
	account *account
	source  uint64
	peer    *peer  // nil unless the counts came directly from another process
	updated millis // local time of the last change
	seq     uint64 // number of the source's last report that included the counter
	changes uint64 // Stats.Changes when dayTokens last rose

	slots            []Slot // oldest first, in the source's time
	requests, tokens int64  // sums over slots
	day, dayTokens   int64
	open             int64 // requests in progress
	reserved         int64 // estimated tokens of the requests in progress
	ceiling          int64 // the most tokens that those requests can use

	// The remaining fields are used only in the source's own ledger.
	shares  []share // the terms of ceiling, from the smallest to the largest
	prompts int64   // the estimated input of those requests
	parts   int64   // the fraction of a count beyond dayTokens; see Ledger.Spend
	unsent  uint64  // slots changed since the last report; see Slot.bit
	queued  bool    // the counter is in the outbox
}

// share is one running request's part of a counter's ceiling.
type share struct {
	maximum   int64
	outranked int // see Size
}

func (s share) compare(other share) int {
	return cmp.Or(cmp.Compare(s.maximum, other.maximum), cmp.Compare(s.outranked, other.outranked))
}

// Slot counts the requests that one source admitted for one key within one second.
type Slot struct {
	// At is the time of the first of these requests, in the same terms as [Message.Clock]. The slot
	// expires a minute later.
	At int64
	// Requests is the number of requests, and Tokens what they have used so far.
	Requests, Tokens int64
}

// bit returns the slot's bit in counter.unsent. No two slots within a minute share a bit.
func (s Slot) bit() uint64 { return 1 << (s.At / second % 64) }

// slot returns the slot for the second that contains at, creating it if necessary.
func (c *counter) slot(at millis) *Slot {
	i := len(c.slots)
	for i > 0 && c.slots[i-1].At/second > at/second {
		i--
	}
	if i > 0 && c.slots[i-1].At/second == at/second {
		return &c.slots[i-1]
	}
	c.slots = slices.Insert(c.slots, i, Slot{At: at})
	return &c.slots[i]
}

// raise raises the counts of a slot to the given values, and updates the counter's sums.
func (c *counter) raise(s *Slot, requests, tokens int64) {
	c.requests += max(0, requests-s.Requests)
	c.tokens += max(0, tokens-s.Tokens)
	s.Requests, s.Tokens = max(s.Requests, requests), max(s.Tokens, tokens)
}

// sourceTime converts a local time to the time of the counter's source.
func (c *counter) sourceTime(now millis) millis {
	if c.peer == nil {
		return now
	}
	return c.peer.clock + now - c.peer.heard
}

// expire removes the slots that are a minute old at the given local time.
func (c *counter) expire(now millis) {
	n, oldest := 0, c.sourceTime(now)-window
	for ; n < len(c.slots) && c.slots[n].At <= oldest; n++ {
		c.requests -= c.slots[n].Requests
		c.tokens -= c.slots[n].Tokens
	}
	if n > 0 {
		c.slots = slices.Delete(c.slots, 0, n)
	}
}

// daily returns the counter's daily count in the form that other processes may pass on.
func (c *counter) daily() Entry {
	return Entry{Key: c.account.key, Source: c.source, Day: c.day, DayTokens: c.dayTokens}
}

// load is the sum of a key's counters.
type load struct {
	requests, tokens int64 // in the last minute
	today, parts     int64
	open, reserved   int64
	ceiling          int64
	largest          share  // the part of ceiling that is due to this process's largest request
	clears           millis // time until the last slot expires
}

// others returns the most that the running requests and a new one can use, leaving out the one that may exceed a limit. That is
// the new one, unless a larger one of lower priority runs, which must not keep the new one waiting.
func (u *load) others(next share) int64 {
	if u.largest.outranked > next.outranked {
		return u.ceiling - max(0, u.largest.maximum-next.maximum)
	}
	return u.ceiling
}

// noAccount stands for a key without counters. It is never changed.
var noAccount account

// loadOf returns a key's account and its load, which includes what [Ledger.Backfill] has entered.
func (l *Ledger) loadOf(key uint64) (*account, load) {
	a := cmp.Or(l.accounts[shardOf(key)].byKey[key], &noAccount)
	u := l.sum(a)
	u.today += l.highestCount(key ^ backfillMask)
	return a, u
}

// sum adds up a key's counters. Requests in progress at a peer count only while that peer is heard
// from, because they end when it dies.
func (l *Ledger) sum(a *account) load {
	var u load
	for _, c := range a.counters {
		if c.day >= l.today {
			u.today += c.dayTokens
			u.parts += c.parts
		}
		if c.expire(l.now); len(c.slots) > 0 {
			u.requests += c.requests
			u.tokens += c.tokens
			u.clears = max(u.clears, c.slots[len(c.slots)-1].At+window-c.sourceTime(l.now))
		}
		if c.source == l.self || c.peer != nil && c.peer.alive(l.now) && l.now-c.updated <= window {
			u.open += c.open
			u.reserved += c.reserved
			u.ceiling += min(c.ceiling, MaxCount)
		}
		if n := len(c.shares); n > 0 {
			u.largest = c.shares[n-1]
			u.largest.maximum = min(c.ceiling, MaxCount) - min(c.ceiling-u.largest.maximum, MaxCount)
		}
	}
	return u
}
