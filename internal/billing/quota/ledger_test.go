package quota

import (
	"testing"
	"time"
)

// TestFullShardEvictsSmallAccounts fills one shard twice over, as a flood of new identities would.
func TestFullShardEvictsSmallAccounts(t *testing.T) {
	const room = maxCounters / shards
	now := time.Unix(100*secondsPerDay, 0)
	l := New("a", 1, now)
	entries := []Entry{{Key: 0, Source: 1, Day: 100, DayTokens: 1000}}
	for key := range uint64(2 * room) {
		entries = append(entries, Entry{Key: key + 2, Source: 1, Day: 100, DayTokens: 1})
	}
	l.counter(1, l.self).open = 1
	l.Restore(now, entries)
	if s := l.Stats(); s.Counters != room || s.Evicted != room+2 {
		t.Errorf("%+v, want %d counters and %d evicted", s, room, room+2)
	}
	if kept := l.accounts[0].byKey; kept[0] == nil || kept[1] == nil {
		t.Error("the largest account or one with a request in progress was evicted")
	}
}
