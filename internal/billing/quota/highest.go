package quota

import (
	"math"
	"time"
)

// An amount that does not fit in one count continues in those with the following keys.
const maxCountsPerAmount = math.MaxInt64 / int64(maxBudget)

// Raise makes [Ledger.Highest] return at least the given amount, rounded down to whole counts, until the period ends.
// It is for an amount that several processes compute independently. Do not use its ID with other methods.
func (l *Ledger) Raise(now time.Time, id string, amount int64) {
	key := hash(id)
	l.lock(now)
	defer l.mu.Unlock()
	for rest := amount / partsPerCount; rest > 0; rest -= MaxCount {
		l.raiseHighest(key, min(rest, MaxCount))
		key++
	}
}

func (l *Ledger) raiseHighest(key uint64, count int64) {
	if count > l.highestCount(key) {
		c := l.counter(key, l.self)
		l.raiseDay(c, l.today, count)
		l.changed(c, true)
	}
}

// backfillMask turns an account's key into that of its backfill.
const backfillMask = 1 << 48

// Backfill adds the usage that an account's count for the period lacks. billed is the account's usage according to the bill,
// and doubtful is the part of it that may not have been counted. Any process may call it, any number of times, once the counts
// for that bill have arrived.
//
// A ledger without room takes it only if some of the doubtful usage was counted, which shows that the account has a limit.
func (l *Ledger) Backfill(now time.Time, id string, billed, doubtful int64, room Room) {
	key := hash(id)
	l.lock(now)
	defer l.mu.Unlock()
	var counted int64
	if a := l.accounts[shardOf(key)].byKey[key]; a != nil {
		u := l.sum(a)
		counted = min(u.today, MaxCount)*partsPerCount + u.parts
	}
	isLimited := billed-counted < doubtful
	if l.stats.Evicted == 0 && (isLimited || l.has(room)) { // other processes may still have what this one has evicted
		l.raiseHighest(key^backfillMask, min(min(billed-counted, doubtful)/partsPerCount, MaxCount))
	}
}

// Highest returns the highest amount that any process has passed to [Ledger.Raise] in the current period.
func (l *Ledger) Highest(now time.Time, id string) (amount int64) {
	key := hash(id)
	l.lock(now)
	defer l.mu.Unlock()
	for i := range uint64(maxCountsPerAmount) {
		count := l.highestCount(key + i)
		amount += count * partsPerCount
		if count < MaxCount {
			break
		}
	}
	return amount
}

func (l *Ledger) highestCount(key uint64) (highest int64) {
	a := l.accounts[shardOf(key)].byKey[key]
	if a == nil {
		return 0
	}
	for _, c := range a.counters {
		if c.day == l.today {
			highest = max(highest, c.dayTokens)
		}
	}
	return highest
}
