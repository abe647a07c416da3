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
		if count := min(rest, MaxCount); count > l.highestCount(key) {
			c := l.counter(key, l.self)
			l.raiseDay(c, l.today, count)
			l.changed(c, true)
		}
		key++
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
