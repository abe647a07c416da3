package balance

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestCacheAwareIsLeastConnectionsWithNothingCachedOrStreamed(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		number := func() int { return rapid.IntRange(1, 5000).Draw(t, "number") }
		among := make([]Candidate, 4)
		for i := range among {
			among[i] = Candidate{
				InFlight: number(), ModelSlots: core.Slots(number()), Pace: core.Permille(number()),
				Prefill: number(), RecentBytes: number(), ServiceBytes: number(), Parallel: number(),
			}
		}
		req := core.Query{Request: core.Request{Prefix: []uint64{1}, PromptBytes: number()}}
		if got, want := (CacheAware{}).Select(time.Time{}, req, among), (LeastConnections{}).Select(time.Time{}, req, among); got != want {
			t.Fatalf("got candidate %d, want %d", got, want)
		}
	})
}

func TestNewStreamAvoidsUnreadPromptsRatherThanRunningRequests(t *testing.T) {
	generating := Candidate{ModelSlots: core.Slots(256), ServiceBytes: 100_000, InFlight: 9}
	reading := Candidate{ModelSlots: core.Slots(256), ServiceBytes: 100_000, InFlight: 1, Prefill: 300_000}
	req := core.Query{Request: core.Request{Prefix: []uint64{1}, PromptBytes: 150_000, Streams: true}}
	if (CacheAware{}).Select(time.Time{}, req, []Candidate{reading, generating}) == 0 {
		t.Error("the stream waits behind twice its own prompt")
	}
}

func TestTextIsCopiedWhereThatEvensOutTheUse(t *testing.T) {
	for name, c := range map[string]struct {
		onHolder, onOther int     // bytes of other recent text
		unread            int     // on the other pod
		uses              float64 // of the cached text, by other conversations
		wantCopy          bool
	}{
		"a history, among pods in use":       {onHolder: 500_000, onOther: 400_000},
		"a history, to a new pod":            {onHolder: 500_000, wantCopy: true},
		"a history, to a pod with chats":     {onHolder: 500_000, onOther: 30_000, wantCopy: true},
		"a history, away from chats":         {onHolder: 3000},
		"a history, to a pod that is behind": {onHolder: 500_000, onOther: 30_000, unread: 30_000},
		"one document of many":               {onHolder: 500_000, onOther: 400_000, uses: 2},
		"a common system prompt":             {onHolder: 500_000, onOther: 400_000, uses: 100, wantCopy: true},
	} {
		holder := Candidate{ModelSlots: core.Slots(64), ServiceBytes: 100_000, SharedUses: c.uses}
		if c.uses > 0 {
			holder.SharedBytes = 50_000
		}
		other := holder
		holder.InFlight, holder.RecentBytes, holder.Cached = 10, c.onHolder, 50_000
		other.InFlight, other.RecentBytes, other.Prefill = 4, c.onOther, c.unread
		req := core.Query{Request: core.Request{Prefix: []uint64{1}, PromptBytes: 52_000}}
		if copied := (CacheAware{}).Select(time.Time{}, req, []Candidate{holder, other}) == 1; copied != c.wantCopy {
			t.Errorf("%s: copied is %t", name, copied)
		}
	}
}

func TestNewTextGoesToTheEmptiestOfEqualIdlePods(t *testing.T) {
	used := Candidate{ModelSlots: core.Slots(2), RecentBytes: 50_000}
	for name, c := range map[string]struct {
		empty Candidate
		want  int
	}{
		"equal":   {Candidate{ModelSlots: core.Slots(2), LastClaim: 1}, 1},
		"busy":    {Candidate{ModelSlots: core.Slots(2), InFlight: 1}, 0},
		"smaller": {Candidate{ModelSlots: core.Slots(1)}, 0},
		"slower":  {Candidate{ModelSlots: core.Slots(2), Pace: 2 * core.Whole}, 0},
	} {
		req := core.Query{Request: core.Request{Prefix: []uint64{1}, PromptBytes: 200}}
		if got := (CacheAware{}).Select(time.Time{}, req, []Candidate{used, c.empty}); got != c.want {
			t.Errorf("%s: got candidate %d, want %d", name, got, c.want)
		}
	}
}
