package prefix

import (
	"math/rand/v2"
	"reflect"
	"testing"
	"time"
)

var copiedAt = time.Unix(1e9, 0)

func TestCopyKeepsAnyKeyWithItsAgeAndOwner(t *testing.T) {
	var old, next Index
	rng := rand.New(rand.NewPCG(1, 2))
	for range 5000 {
		stored := copiedAt.Add(-time.Duration(rng.Int64N(int64(lifetime - time.Second))))
		old.storeLocked(write{now: unixSeconds(stored), by: peers + owner(rng.IntN(255))}, rng.Uint64())
	}
	for start := 0; start < indexSize; start += sectionSize {
		entries, _ := old.Entries(copiedAt, start)
		next.AddEntries(copiedAt, entries)
	}
	if !reflect.DeepEqual(old.entries, next.entries) || old.owned != next.owned {
		t.Error("the copy differs")
	}
}

func TestCopySkipsExpiredFutureAndOutdatedEntries(t *testing.T) {
	x := new(Index)
	x.Merge(copiedAt, []uint64{1})
	now := unixSeconds(copiedAt)
	x.AddEntries(copiedAt, []CopiedEntry{
		{Key: 1, Stored: now - 1, Owner: 7},
		{Key: 2, Stored: now + 60, Owner: 7},
		{Key: 3, Stored: unixSeconds(copiedAt.Add(-lifetime)), Owner: 7},
	})
	if x.owned[7] != 0 {
		t.Errorf("%d entries were stored", x.owned[7])
	}
	if entries, _ := x.Entries(copiedAt.Add(lifetime), 0); len(entries) > 0 {
		t.Errorf("expired entries are sent: %v", entries)
	}
}
