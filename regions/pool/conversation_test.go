package pool_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
)

// following returns a pool with the default balancer that records prompts in index.
func following(index *prefix.Index, text string) *pool.Pool {
	o := pool.DefaultOptions()
	o.Infer, o.Prefixes = true, index
	return readyWith(o, text)
}

// turn returns a conversation's nth request. It has a shared system prompt of 4,000 bytes, and 16,000 for each turn.
func turn(id uint64, n int) core.Query {
	text := strings.Repeat("rule", 1000) + strings.Repeat(fmt.Sprintf("%8d", id), 2000*n)
	var h prefix.Hasher
	_, _ = h.Write([]byte(text))
	return core.Query{Request: core.Request{Model: "llama", Streams: true, PromptBytes: len(text), Prefix: h.Blocks(), Blocks: h.Blocks()}}
}

func TestConversationsSpreadAndThenStay(t *testing.T) {
	for _, size := range []int{3, 300} {
		text, _ := numbered(size, 8)
		var here, there prefix.Index
		agents := []*pool.Pool{following(&here, text), following(&there, text)}
		homes, used := map[uint64]core.PodID{}, map[core.PodID]int{}
		for id := range uint64(12) {
			homes[id] = complete(t, agents[0], epoch, turn(id, 1), 0)
			if used[homes[id]]++; used[homes[id]] > 4 {
				t.Errorf("a shared system prompt drew conversations together: %v", used)
			}
		}
		there.Merge(epoch, here.Unshared())
		for n := 2; n < 6; n++ {
			for i := range uint64(12) {
				id := i * 5 % 12
				if got := complete(t, agents[n%2], epoch, turn(id, n), 0); got != homes[id] {
					t.Errorf("%d pods: turn %d moved from %s to %s", size, n, homes[id], got)
				}
			}
		}
	}
}

func TestConversationStaysOnlyWhileThatIsCheap(t *testing.T) {
	for name, c := range map[string]struct {
		pods        string
		home, other uint32 // requests on the pods a and b
		prefill     uint32 // on a
		want        core.PodID
	}{
		"three requests more":    {"a=llama:8 b=llama:8", 3, 0, 0, "a"},
		"five more on a GPU":     {"a=llama:256 b=llama:256", 5, 0, 0, "a"},
		"a fifth more":           {"a=llama:256 b=llama:256", 120, 100, 0, "a"},
		"a hundred more":         {"a=llama:256 b=llama:256", 100, 0, 0, "b"},
		"at its maximum":         {"a=llama:8 b=llama:8", 8, 7, 0, "b"},
		"unknown slots":          {"a=llama b=llama", 1, 0, 0, "b"},
		"unknown slots, as busy": {"a=llama b=llama", 1, 1, 0, "a"},
		"a short prompt ahead":   {"a=llama:8 b=llama:8", 1, 0, 30_000, "a"},
		"a long prompt ahead":    {"a=llama:8 b=llama:8", 1, 0, 200_000, "b"},
	} {
		p := following(new(prefix.Index), c.pods)
		complete(t, p, epoch, turn(1, 1), 0, "a")
		p.SetPeers(epoch, "two", []core.PodLoad{
			{Pod: "a", Model: "llama", InFlight: c.home, Starting: min(1, c.prefill), Prefill: c.prefill},
			{Pod: "b", Model: "llama", InFlight: c.other},
		})
		if got := complete(t, p, at(time.Second), turn(1, 2), 0); got != c.want {
			t.Errorf("%s: got pod %s, want %s", name, got, c.want)
		}
		if got := complete(t, p, at(time.Minute), turn(1, 3), 0); got != c.want {
			t.Errorf("%s: among idle pods, the next turn left %s", name, c.want)
		}
	}
}

func TestConversationLeavesASlowPod(t *testing.T) {
	const usual = 4 * time.Second
	for atHome, wantStay := range map[time.Duration]bool{usual: true, usual * 5 / 4: true, usual * 3: false} {
		p := following(new(prefix.Index), "a=llama:8 b=llama:8 c=llama:8")
		now := epoch
		complete(t, p, now, turn(1, 1), 0, "a")
		for range 200 {
			now = now.Add(100 * time.Millisecond)
			for _, pod := range []core.PodID{"a", "b", "c"} {
				out := core.Outcome{End: core.EndServed, TTFT: time.Second, Took: usual, Parts: true}
				if pod == "a" {
					out.Took = atHome
				}
				l, refusal := p.Claim(now, core.Query{Request: core.Request{Model: "llama", Streams: true, PromptBytes: 10_000}, Pods: []core.PodID{pod}})
				if refusal != pool.Claimed {
					t.Fatalf("claim of %s: %v", pod, refusal)
				}
				l.RecordFirstToken(now, out.TTFT, 0)
				l.Done(now, out)
			}
		}
		if got := complete(t, p, now, turn(1, 2), 0); (got == "a") != wantStay {
			t.Errorf("pod a takes %v and the others %v: its conversation went to %s", atHome, usual, got)
		}
	}
}

func TestLoneConversationNeverMoves(t *testing.T) {
	p := following(new(prefix.Index), "a=llama:8 b=llama:8")
	home := complete(t, p, epoch, turn(1, 1), 0)
	for i := range 1000 {
		if got := complete(t, p, at(time.Duration(i)*time.Second), turn(1, 1+i/100), 0); got != home {
			t.Fatalf("turn %d moved", i)
		}
	}
}

func TestShortChatsWithOneSystemPromptGetTheirOwnServers(t *testing.T) {
	p := following(new(prefix.Index), "a=llama:1 b=llama:1 c=llama:1")
	used := map[core.PodID]bool{}
	for id := range uint64(3) {
		req := turn(id, 1)
		req.Prefix = req.Prefix[:29]
		req.PromptBytes = prefix.Bytes(29)
		used[complete(t, p, epoch, req, 0)] = true
	}
	if len(used) != 3 {
		t.Errorf("three users share %v", used)
	}
}

func TestOnlyReusableTextGetsCredit(t *testing.T) {
	later := at(time.Minute)
	for name, c := range map[string]struct {
		change func(*pool.Pool, *core.Query)
		cached bool
	}{
		"the same model":  {func(*pool.Pool, *core.Query) {}, true},
		"an adapter":      {func(_ *pool.Pool, req *core.Query) { req.Adapter = "sql" }, false},
		"another version": {func(_ *pool.Pool, req *core.Query) { req.Version = 2 }, false},
		"a restart": {func(p *pool.Pool, _ *core.Query) {
			p.SetChecks(later, "a", "llama", checksFor[core.PodGone])
			p.SetChecks(later, "a", "llama", checksFor[core.PodReady])
		}, false},
		"a restart with a slow start": {func(p *pool.Pool, _ *core.Query) {
			p.SetChecks(later, "a", "llama", checksFor[core.PodGone])
			p.SetChecks(later, "a", "llama", checksFor[core.PodWarming])
		}, false},
		"a new pod of that name": {func(p *pool.Pool, _ *core.Query) {
			p.SetPods(later, pods("b=llama:8"))
			p.SetPods(later, pods("a=llama:8 b=llama:8"))
			p.SetChecks(later, "a", "llama", checksFor[core.PodReady])
		}, false},
	} {
		p := following(new(prefix.Index), "a=llama:8 b=llama:8")
		complete(t, p, epoch, turn(1, 1), 0, "a")
		next := turn(1, 2)
		c.change(p, &next)
		if got := p.CachedPrefix(later, next).Cached; got > 0 != c.cached {
			t.Errorf("%s: %d bytes count as cached", name, got)
		}
	}
}

func TestOtherAlgorithmsIgnoreConversations(t *testing.T) {
	for _, selector := range []balance.Selector{balance.RoundRobin{}, balance.LeastConnections{}} {
		p := following(new(prefix.Index), "a=llama:8 b=llama:8")
		p.AddModel("llama", selector)
		if first := complete(t, p, epoch, turn(1, 1), 0); complete(t, p, epoch, turn(1, 2), 0) == first {
			t.Errorf("%T: both turns went to %s", selector, first)
		}
	}
}

func TestOnlyADocumentHasSharedUses(t *testing.T) {
	p := following(new(prefix.Index), "a=llama:8")
	for n := 1; n <= 4; n++ {
		complete(t, p, epoch, turn(1, n), 0)
		complete(t, p, epoch, turn(2, 1), 0) // short questions on a document all have the same blocks
	}
	if uses := p.CachedPrefix(epoch, turn(1, 5)).SharedUses; uses != 0 {
		t.Errorf("a conversation's history has %v uses", uses)
	}
	if uses := p.CachedPrefix(epoch, turn(2, 1)).SharedUses; uses < 2 {
		t.Errorf("a document with four questions has %v uses", uses)
	}
}
