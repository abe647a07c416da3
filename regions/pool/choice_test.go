package pool_test

import (
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
)

// countingSelector records the most candidates that it was given.
type countingSelector struct{ most *int }

func (s countingSelector) Select(_ time.Time, _ core.Query, among []balance.Candidate) int {
	*s.most = max(*s.most, len(among))
	return 0
}

func TestOtherSelectorsSeeAllPodsOfALargePool(t *testing.T) {
	text, _ := numbered(300, 8)
	o, most := pool.DefaultOptions(), 0
	o.Selector = func(core.ModelName) balance.Selector { return countingSelector{&most} }
	claim(t, readyWith(o, text), "llama")
	if most != 300 {
		t.Errorf("the selector saw %d of 300 pods", most)
	}
}

func TestLargePoolFillsEvenlyAndCompletely(t *testing.T) {
	text, ids := numbered(400, 8)
	for name, allowed := range map[string][]core.PodID{"all pods": nil, "an adapter's": ids[100:300], "a few": ids[7:10]} {
		p, held := ready(text), map[core.PodID]int{}
		req, size := core.Query{Request: core.Request{Model: "llama", Adapter: "sql"}, Pods: allowed}, len(allowed)
		if allowed == nil {
			size = len(ids)
		}
		for n := range 8 * size {
			l, refusal := p.Claim(epoch, req)
			if refusal != pool.Claimed {
				t.Fatalf("%s: request %d of %d: %v", name, n, 8*size, refusal)
			}
			id := l.Pod().ID
			if allowed != nil && !slices.Contains(allowed, id) {
				t.Fatalf("%s: got pod %s", name, id)
			}
			if held[id]++; held[id] > n/size+2 {
				t.Fatalf("%s: a pod has %d requests, and the mean is %d", name, held[id], n/size)
			}
		}
		if _, refusal := p.Claim(epoch, req); refusal != pool.Full {
			t.Errorf("%s: a request beyond the slots: %v", name, refusal)
		}
	}
}

func TestLargePoolFindsItsOnlyTrustedPod(t *testing.T) {
	text, ids := numbered(300, 8)
	p := ready(text)
	for _, id := range ids[1:] {
		p.SetSuspect(id, "llama", true)
	}
	for range 8 {
		if got := claim(t, p, "llama").Pod().ID; got != ids[0] {
			t.Fatalf("got the suspect pod %s", got)
		}
	}
}

// cachingWith is like caching, with the given index and seed.
func cachingWith(index *prefix.Index, seed uint64, text string) *pool.Pool {
	o := pool.DefaultOptions()
	o.Prefixes, o.Seed = index, seed
	o.Selector = func(core.ModelName) balance.Selector { return balance.CacheAware{} }
	return readyWith(o, text)
}

func TestConversationsKeepTheirPodsInALargePool(t *testing.T) {
	const conversations = 200
	text, _ := numbered(500, 8)
	var here, there prefix.Index
	first, second := cachingWith(&here, 1, text), cachingWith(&there, 2, text)
	req, homes, used := core.Query{Request: core.Request{Model: "llama"}}, map[uint64]core.PodID{}, map[core.PodID]bool{}
	for user := range uint64(conversations) {
		setPrompt(&req, 0, 1+user, 70)
		homes[user] = complete(t, first, epoch, req, 0)
		used[homes[user]] = true
		there.Merge(epoch, here.Unshared())
	}
	if len(used) < conversations/4 {
		t.Errorf("a shared system prompt drew %d conversations to %d pods", conversations, len(used))
	}
	for name, p := range map[string]*pool.Pool{"the same agent": first, "another agent": second} {
		for user := range uint64(conversations) {
			home := homes[user]
			setPrompt(&req, 0, 1+user, 73)
			if local := p.CachedPrefix(epoch, req); local.Cached < prefix.Bytes(64) {
				t.Errorf("%s expects %d cached bytes of conversation %d", name, local.Cached, user)
			}
			if got := complete(t, p, epoch, req, 0); got != home {
				t.Errorf("%s moved conversation %d from %s to %s", name, user, home, got)
			}
		}
	}
}

func TestConversationKeepsItsPodWhileThePoolGrows(t *testing.T) {
	small, _ := numbered(100, 8)
	large, ids := numbered(400, 8)
	p := caching(small)
	home := complete(t, p, epoch, conversation(1, 70), 0)
	p.SetPods(epoch, pods(large))
	for _, id := range ids {
		p.SetChecks(epoch, id, "llama", checksFor[core.PodReady])
	}
	if got := complete(t, p, epoch, conversation(1, 72), 0); got != home {
		t.Errorf("the conversation moved from %s to %s", home, got)
	}
}

const reuseWithin = 100 * time.Millisecond

func reusing(size int) *pool.Pool {
	o := pool.DefaultOptions()
	o.ReuseWithin = reuseWithin
	text, _ := numbered(size, 8)
	return readyWith(o, text)
}

func TestTrickleReusesConnections(t *testing.T) {
	for name, c := range map[string]struct {
		pods, requests     int
		replayable         bool
		end                core.End
		maxDials, wantUsed int
	}{
		"two pods":           {2, 200, false, core.EndServed, 2, 2},
		"twenty pods":        {20, 400, false, core.EndServed, 25, 20},
		"a large pool":       {500, 400, false, core.EndServed, 25, 25},
		"repeatable":         {20, 20, true, core.EndServed, 20, 20},
		"failures take none": {20, 20, false, core.EndFailed, 20, 20},
	} {
		p, last, dials := reusing(c.pods), map[core.PodID]time.Time{}, 0
		for n := range c.requests {
			now := at(time.Duration(n) * 20 * time.Millisecond)
			l, _ := p.Claim(now, core.Query{Request: core.Request{Model: "llama", Replayable: c.replayable}})
			if now.Sub(last[l.Pod().ID]) > reuseWithin {
				dials++
			}
			last[l.Pod().ID] = now
			l.Done(now, core.Outcome{End: c.end})
		}
		if dials > c.maxDials || len(last) != c.wantUsed {
			t.Errorf("%s: %d connections to %d pods, want at most %d to %d", name, dials, len(last), c.maxDials, c.wantUsed)
		}
	}
}

func TestConnectionDoesNotOutweighLoad(t *testing.T) {
	p := reusing(3)
	l := claim(t, p, "llama")
	l.Done(epoch, core.Outcome{End: core.EndServed})
	p.SetPeers(epoch, "two", []core.PodLoad{{Pod: l.Pod().ID, Model: "llama", InFlight: 1}})
	if claim(t, p, "llama").Pod().ID == l.Pod().ID {
		t.Error("a busy pod was preferred to idle ones")
	}
}
