package quota

import (
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"strconv"
	"sync"
	"time"
)

const (
	// shards is the number of maps over which the accounts are spread. A scan of all accounts
	// releases the lock after each shard, so that it delays a request only briefly.
	shards = 256

	// maxCounters bounds the memory of a ledger. A counter exists for each pair of a key and a
	// process that served it in the current period.
	maxCounters = 1 << 19

	// maxSources bounds the counters of one key, so that they all fit in one message. It allows a
	// fleet of 200 agents to start eight times a day.
	maxSources = 1600

	// sweepEvery is the time between sweeps of one shard, so each account is swept every 26 s.
	sweepEvery millis = 100
)

// Room is the number of counters up to which a ledger counts for one kind of account even without a limit. The rest is kept
// for accounts that have limits, because a full ledger would forget those.
type Room int

const (
	// ForKeys holds the tokens and costs of 100,000 keys. It applies to teams too.
	ForKeys Room = 250_000
	// ForUsers is smaller, because clients can invent any number of users.
	ForUsers Room = 100_000
)

// millis is a duration in milliseconds, or a time as the duration since a ledger was created.
// Unlike wall-clock time, it never goes backward.
type millis = int64

// Ledger holds one process's view of what each key has used. It is safe for concurrent use. Create
// it with [New].
type Ledger struct {
	started  time.Time
	boot     uint64
	self     uint64                // this process's source ID
	synced   chan struct{}         // see Synced
	periodOf func(time.Time) int64 // dayOf or monthOf
	settle   millis                // time from the first handover until the ledger counts as synced

	mu       sync.Mutex
	now      millis // the latest time passed to any method
	today    int64  // the current period
	accounts [shards]shard
	totals   map[sourceDay]int64 // tokens of all keys, for comparing ledgers cheaply
	stats    Stats
	swept    millis
	sweeps   int
	outbox   outbox
	peers    map[uint64]*peer // by source ID
	asks     uint64           // ID of the last Ask
	syncsAt  millis           // earliest time to close synced
	isSynced bool             // synced is closed
	handover millis           // earliest time to ask a peer for other sources' counts
}

// shard holds the accounts whose keys begin with the same byte.
type shard struct {
	byKey    map[uint64]*account
	counters int
}

type sourceDay struct {
	source uint64
	day    int64
}

// Stats describes the size of a ledger.
type Stats struct {
	// Counters is the number of pairs of a key and a process for which the ledger holds counts.
	Counters int
	// Evicted is the number of counters that were discarded because the ledger was full.
	Evicted uint64
	// Changes increases whenever the result of [Ledger.Daily] gains tokens.
	Changes uint64
	// Fill is the used share of the room for counters or for sources, whichever is larger. Counts are lost near 1.
	Fill float64
}

// New returns an empty ledger for the fleet member with the given name. boot must be different each
// time that member starts, so that its new counts are added to its earlier ones.
func New(name string, boot uint64, now time.Time) *Ledger {
	return &Ledger{
		started: now, boot: boot, self: sourceOf(name, boot), synced: make(chan struct{}), periodOf: dayOf, syncsAt: math.MaxInt64,
		totals: map[sourceDay]int64{}, peers: map[uint64]*peer{},
	}
}

// Synced returns a channel that is closed once a peer has handed over the daily counts that it knows of.
// It stays open for as long as no peer has any counts.
func (l *Ledger) Synced() <-chan struct{} { return l.synced }

// hash shortens an ID of any length. It uses SHA-256 so that a client who can choose its ID cannot
// pick one that shares another client's account.
func hash(idParts ...string) uint64 {
	id := make([]byte, 0, 160) // avoids an allocation for all but very long IDs
	for _, part := range idParts {
		id = append(id, part...)
	}
	sum := sha256.Sum256(id)
	return binary.BigEndian.Uint64(sum[:])
}

// sourceOf identifies one run of one member.
func sourceOf(name string, boot uint64) uint64 {
	return hash(name + " " + strconv.FormatUint(boot, 10))
}

const secondsPerDay = 24 * 60 * 60

// lock takes the ledger's lock, advances its clock and sweeps a shard if one is due.
func (l *Ledger) lock(now time.Time) {
	l.mu.Lock()
	l.now, l.today = max(l.now, now.Sub(l.started).Milliseconds()), l.periodOf(now)
	if l.now-l.swept >= sweepEvery {
		l.sweep()
	}
}

// Stats returns the ledger's current size.
func (l *Ledger) Stats() Stats {
	l.mu.Lock()
	defer l.mu.Unlock()
	stats := l.stats
	stats.Fill = max(float64(stats.Counters)/maxCounters, float64(len(l.totals))/maxSources)
	return stats
}

// Has reports whether the ledger has room to count what no limit needs.
func (l *Ledger) Has(room Room) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.has(room)
}

func (l *Ledger) has(room Room) bool { return l.stats.Counters < int(room) }

func shardOf(key uint64) int { return int(key >> 56) }

// counter returns the counter of a key and a source, creating it if necessary. If the ledger has
// no room, it returns nil, except for this process's own counters.
func (l *Ledger) counter(key, source uint64) *counter {
	s := &l.accounts[shardOf(key)]
	a := s.byKey[key]
	if a != nil {
		for _, c := range a.counters {
			if c.source == source {
				return c
			}
		}
	}
	full := a != nil && len(a.counters) >= maxSources || s.counters >= maxCounters/shards && !l.evict(s, a)
	if full && source != l.self {
		l.stats.Evicted++
		return nil
	}
	if a == nil {
		if s.byKey == nil {
			s.byKey = map[uint64]*account{}
		}
		a = &account{key: key}
		s.byKey[key] = a
	}
	c := &counter{account: a, source: source, updated: l.now}
	a.counters = append(a.counters, c)
	if source == l.self { // every request looks for it
		a.counters[len(a.counters)-1] = a.counters[0]
		a.counters[0] = c
	}
	s.counters++
	l.stats.Counters++
	return c
}

// evict removes an account other than keep from a full shard, and reports whether it could. Of a few
// accounts with no request in progress here, it removes the one that has used the fewest tokens
// today, which gives away the least.
func (l *Ledger) evict(s *shard, keep *account) bool {
	var victim *account
	least, candidates := int64(0), 8
	for _, a := range s.byKey {
		if a == keep || slices.ContainsFunc(a.counters, func(c *counter) bool { return c.source == l.self && c.open > 0 }) {
			continue
		}
		if used := l.sum(a).today; victim == nil || used < least {
			victim, least = a, used
		}
		if candidates--; candidates == 0 {
			break
		}
	}
	if victim == nil {
		return false
	}
	delete(s.byKey, victim.key)
	s.counters -= len(victim.counters)
	l.stats.Counters -= len(victim.counters)
	l.stats.Evicted += uint64(len(victim.counters))
	return true
}

// sweep removes the expired counters of the next shard. It also schedules another report of this
// process's requests in progress, because peers discard those that are not confirmed within a minute.
func (l *Ledger) sweep() {
	l.swept = l.now
	l.sweeps++
	s := &l.accounts[l.sweeps%shards]
	for key, a := range s.byKey {
		before := len(a.counters)
		a.counters = slices.DeleteFunc(a.counters, func(c *counter) bool {
			if c.source == l.self && c.open > 0 {
				l.changed(c, false)
			}
			if l.now-c.updated <= window {
				return false
			}
			c.slots, c.requests, c.tokens = nil, 0, 0
			return c.dayTokens+c.parts == 0 || c.day < l.today
		})
		s.counters -= before - len(a.counters)
		l.stats.Counters -= before - len(a.counters)
		if len(a.counters) == 0 {
			delete(s.byKey, key)
		}
	}
	if l.sweeps%shards == 0 {
		maps.DeleteFunc(l.totals, func(k sourceDay, _ int64) bool { return k.day < l.today })
		maps.DeleteFunc(l.peers, func(_ uint64, p *peer) bool { return l.now-p.heard > 2*maxSkew.Milliseconds() })
	}
}

// raiseDay raises a counter's tokens for a day to the given value. It ignores days that have ended.
// It accepts tomorrow, because the source's clock may be ahead of this one.
func (l *Ledger) raiseDay(c *counter, day, tokens int64) {
	if day < max(l.today, c.day) || day > l.today+1 {
		return
	}
	if day > c.day {
		c.day, c.dayTokens = day, 0
	}
	if tokens <= c.dayTokens {
		return
	}
	k := sourceDay{c.source, day}
	if total, ok := l.totals[k]; ok || len(l.totals) < maxSources {
		l.totals[k] = min(total+tokens-c.dayTokens, MaxCount)
	}
	c.dayTokens = tokens
	l.stats.Changes++
	c.changes = l.stats.Changes
}

// Daily returns the tokens used today, by key and source, for saving across a restart.
func (l *Ledger) Daily(now time.Time) []Entry { return l.DailySince(now, 0) }

// DailySince is like [Ledger.Daily], but leaves out the counts that are as they were when [Stats.Changes] had the given value.
func (l *Ledger) DailySince(now time.Time, changes uint64) []Entry {
	var out []Entry
	for i := range shards {
		l.lock(now)
		for _, a := range l.accounts[i].byKey {
			for _, c := range a.counters {
				if c.dayTokens > 0 && c.day >= l.today && c.changes > changes {
					out = append(out, c.daily())
				}
			}
		}
		l.mu.Unlock()
	}
	return out
}

// Restore merges the result of [Ledger.Daily] from an earlier run. Tokens that the ledger also
// learns of from its peers are counted once, and entries of other periods are ignored.
func (l *Ledger) Restore(now time.Time, entries []Entry) {
	l.lock(now)
	defer l.mu.Unlock()
	for i := range entries {
		l.mergeDaily(&entries[i])
	}
}

// mergeDaily merges the daily count of an entry that did not come from its source.
func (l *Ledger) mergeDaily(e *Entry) {
	if e.Source == l.self || e.Day < l.today || e.Day > l.today+1 {
		return
	}
	if c := l.counter(e.Key, e.Source); c != nil {
		l.raiseDay(c, e.Day, e.DayTokens)
	}
}
