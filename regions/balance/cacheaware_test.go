package balance

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/rhumb-lb/rhumb/regions"
)

func TestCacheAwareIsLeastConnectionsWithNothingCached(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		number := func() int { return rapid.IntRange(1, 5000).Draw(t, "number") }
		among := make([]Candidate, 4)
		for i := range among {
			among[i] = Candidate{
				InFlight: number(), ModelSlots: regions.Slots(number()), Pace: regions.Permille(number()),
				Prefill: number(), RecentBytes: number(), ServiceBytes: number(), Parallel: number(),
			}
		}
		req := regions.Request{Prefix: []uint64{1}, PromptBytes: number(), Streams: rapid.Bool().Draw(t, "streams")}
		if got, want := (CacheAware{}).Select(time.Time{}, req, among), (LeastConnections{}).Select(time.Time{}, req, among); got != want {
			t.Fatalf("got candidate %d, want %d", got, want)
		}
	})
}

func TestTextIsCopiedOnlyToAPodThatKeepsBeingPassedOver(t *testing.T) {
	for _, getsOtherRequests := range []bool{false, true} {
		cold := Candidate{ModelSlots: regions.Slots(64), ServiceBytes: 100_000, Record: new(Record)}
		warm := Candidate{ModelSlots: regions.Slots(64), ServiceBytes: 100_000, InFlight: 10, Cached: 50_000}
		req := regions.Request{Prefix: []uint64{1}, PromptBytes: 52_000}
		stayed := 0
		for ; stayed < 1000 && (CacheAware{}).Select(time.Time{}, req, []Candidate{warm, cold}) == 0; stayed++ {
			if getsOtherRequests && stayed%20 == 0 {
				cold.Record.Claimed()
			}
		}
		if copiedSoon := stayed > 30 && stayed < 100; copiedSoon == getsOtherRequests {
			t.Errorf("other requests %t: %d requests stayed", getsOtherRequests, stayed)
		}
	}
}
