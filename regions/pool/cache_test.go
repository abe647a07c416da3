package pool_test

import (
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
)

func caching(text string) *pool.Pool {
	o := pool.DefaultOptions()
	o.Infer = true
	o.Prefixes = new(prefix.Index)
	o.Selector = func(core.ModelName) balance.Selector { return balance.CacheAware{} }
	return readyWith(o, text)
}

// conversation returns a turn whose prompt has that many blocks: 5 KB for 32, and 60 KB for 72.
func conversation(id uint64, blocks int) core.Query {
	req := core.Query{Request: core.Request{Model: "llama", Streams: true, PromptBytes: prefix.Bytes(blocks)}}
	for i := range uint64(blocks) {
		req.Prefix = append(req.Prefix, (id<<8+i)*0x2545f4914f6cdd1d)
	}
	return req
}

// complete runs a turn on the given pod, or on any. Its first token takes a second and the response
// four, and the engine reports that cached of 1,000 prompt tokens were in its cache.
func complete(t *testing.T, p *pool.Pool, now time.Time, req core.Query, cached int, on ...core.PodID) core.PodID {
	t.Helper()
	req.Pods = on
	l, refusal := p.Claim(now, req)
	if refusal != pool.Claimed {
		t.Fatalf("claim: %v", refusal)
	}
	l.RecordFirstToken(now, time.Second, req.PromptBytes)
	l.Done(now, core.Outcome{End: core.EndServed, TTFT: time.Second, Took: 4 * time.Second, Parts: true, PromptTokens: 1000, CachedTokens: cached})
	return l.Pod().ID
}

func TestEvictedConversationDoesNotWaitForItsPod(t *testing.T) {
	for cached, want := range map[int]core.PodID{1000: "a", 1: "b", 0: "a"} { // 0 is an engine without counts
		p := caching("a=llama:64 b=llama:64")
		for id := range uint64(10) {
			complete(t, p, epoch, conversation(id, 72), 0, "a")
			complete(t, p, epoch, conversation(100+id, 74), 0, "b")
		}
		now := at(time.Minute)
		for id := range uint64(9) {
			complete(t, p, now, conversation(id, 73), cached, "a")
			complete(t, p, now, conversation(200+id, 73), 0, "b")
		}
		p.SetPeers(now, "two", []core.PodLoad{{Pod: "a", Model: "llama", InFlight: 1, Starting: 1, Prefill: 60_000}})
		if got := complete(t, p, now, conversation(9, 73), 0); got != want {
			t.Errorf("after reports of %d cached tokens: got pod %s, want %s", cached, got, want)
		}
	}
}

func TestPromptCountsForLessAsItsPodReadsIt(t *testing.T) {
	const bytesPerSecond = 60_000 // the rate that complete shows
	for name, c := range map[string]struct {
		began time.Duration // before now, on pod a, which needs 6 s
		want  core.PodID
	}{
		"just begun":  {0, "b"},
		"nearly read": {5 * time.Second, "a"},
		"overdue":     {12 * time.Second, "b"},
	} {
		p := caching("a=llama:64 b=llama:64")
		complete(t, p, epoch, conversation(1, 72), 0)
		now := at(time.Minute)
		onA := core.PodLoad{Pod: "a", Model: "llama", InFlight: 1, Starting: 1, Prefill: 6 * bytesPerSecond}
		p.SetPeers(now.Add(-c.began), "two", []core.PodLoad{onA})
		p.SetPeers(now, "two", []core.PodLoad{onA, {Pod: "b", Model: "llama", InFlight: 1, Starting: 1, Prefill: 3 * bytesPerSecond}})
		if got := complete(t, p, now, conversation(2, 72), 0); got != c.want {
			t.Errorf("%s: got pod %s, want %s", name, got, c.want)
		}
	}
}

func TestOvertakingRequestsMissIsNoEviction(t *testing.T) {
	for later, evicted := range map[time.Duration]bool{0: false, 5 * time.Second: true} {
		p := caching("a=llama:64")
		complete(t, p, epoch, conversation(2, 72), 1) // the engine reports hits
		req := conversation(1, 72)
		p.Claim(epoch, req)
		complete(t, p, at(later), req, 0)
		if got := p.CachedPrefix(at(2*later), req).Cached; (got < req.PromptBytes) != evicted {
			t.Errorf("after a miss %v behind the first request, %d of %d bytes count as cached", later, got, req.PromptBytes)
		}
	}
}

// A pod must not collect conversations until its cache overflows.
func TestNewConversationsAvoidABusyCache(t *testing.T) {
	p := caching("a=llama:64 b=llama:64")
	complete(t, p, epoch, turn(1, 10), 0, "a")
	for id := range uint64(5) {
		if got := complete(t, p, epoch, turn(10+id, 1), 0); got != "b" {
			t.Errorf("conversation %d began on pod %s", id, got)
		}
	}
}

func TestConversationWaitsForItsFullPod(t *testing.T) {
	for name, c := range map[string]struct {
		pods      string
		running   uint32 // on pod a, which has memory for 8
		overtakes bool
		want      core.PodID
	}{
		"a short wait":        {"a=llama b=llama", 8, false, "a"},
		"a long wait":         {"a=llama b=llama", 16, false, "b"},
		"below a maximum":     {"a=llama:16 b=llama:16", 8, false, "a"},
		"at the maximum":      {"a=llama:8 b=llama:8", 8, false, "b"},
		"others queue for it": {"a=llama b=llama", 8, true, "b"},
	} {
		p := caching(c.pods)
		complete(t, p, epoch, conversation(1, 72), 0, "a")
		p.SetFacts(epoch, "a", "llama", core.Facts{Active: 8, KV: 900, At: epoch})
		p.SetPeers(epoch, "two", []core.PodLoad{{Pod: "a", Model: "llama", InFlight: c.running}})
		p.SetPeers(epoch, "three", []core.PodLoad{{Pod: "b", Model: "llama", InFlight: 4}})
		if got := complete(t, p, epoch, conversation(2, 72), 0); got != "b" {
			t.Errorf("%s: a new conversation got the full pod", name)
		}
		next := conversation(1, 73)
		next.Overtakes = c.overtakes
		if got := complete(t, p, epoch, next, 0); got != c.want {
			t.Errorf("%s: got pod %s, want %s", name, got, c.want)
		}
	}
}

func TestConversationIsHeldForAPodAtItsMaximum(t *testing.T) {
	for name, c := range map[string]struct {
		held     time.Duration // a request takes 4 s
		onA, onB uint32
		want     pool.Refusal
	}{
		"at first":               {0, 8, 6, pool.HeldForCache},
		"for a while":            {time.Second, 8, 6, pool.HeldForCache},
		"not for a whole round":  {4 * time.Second, 8, 6, pool.Claimed},
		"until its pod has room": {time.Second, 7, 6, pool.Claimed},
		"not if all are full":    {0, 8, 8, pool.Full},
	} {
		p := caching("a=llama:8 b=llama:8")
		complete(t, p, epoch, conversation(1, 72), 0, "a")
		complete(t, p, epoch, conversation(2, 72), 0, "b")
		p.SetPeers(at(c.held), "two", []core.PodLoad{{Pod: "a", Model: "llama", InFlight: c.onA}, {Pod: "b", Model: "llama", InFlight: c.onB}})
		next := conversation(1, 73)
		next.HeldSince = epoch
		if _, got := p.Claim(at(c.held), next); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestOnlyAMuchSmallerBatchLowersAPodsWeight(t *testing.T) {
	for name, c := range map[string]struct {
		gauges core.Facts // of pod a, while b runs 32
		want   int        // of the next 10 requests
	}{
		"long prompts filled its memory": {core.Facts{Active: 8, KV: 890}, 5},
		"it stopped at 24":               {core.Facts{Active: 24, Waiting: 9, KV: 100}, 5},
		"it stopped at 8":                {core.Facts{Active: 8, Waiting: 9, KV: 100}, 2},
	} {
		p := caching("a=llama b=llama")
		for i := range 5 {
			c.gauges.At = at(time.Duration(1+i) * time.Second)
			p.SetFacts(c.gauges.At, "a", "llama", c.gauges)
			p.SetFacts(c.gauges.At, "b", "llama", core.Facts{Active: 32, KV: 100, At: c.gauges.At})
		}
		now := at(6 * time.Second)
		p.SetFacts(now, "a", "llama", core.Facts{At: now})
		p.SetFacts(now, "b", "llama", core.Facts{At: now})
		for range 10 {
			p.Claim(now, core.Query{Request: core.Request{Model: "llama"}})
		}
		if a, _ := p.Pod("a", "llama"); a.InFlight != c.want {
			t.Errorf("%s: the pod got %d requests, want %d", name, a.InFlight, c.want)
		}
	}
}

// Otherwise the pod would be ejected or the region would lose clients, and more caches would be lost.
func TestEvictionsDoNotMakeAPodLookSlow(t *testing.T) {
	p := caching("a=llama:64")
	for id := range uint64(20) {
		complete(t, p, at(time.Duration(id)*time.Second), conversation(id, 72), 0)
		p.Models(at(time.Duration(id)*time.Second), nil)
	}
	usual := p.Models(at(time.Minute), nil)[0]
	for id := range uint64(20) {
		now := at(time.Minute + time.Duration(id)*time.Second)
		complete(t, p, now, conversation(id, 73), 1)
		if got := p.Models(now, nil)[0]; !usual.StartSpeed.IsKnown() || got.StartSpeed != usual.StartSpeed || got.Speed.Slowdown(usual.Speed) != 1 {
			t.Fatalf("the status is %+v, and was %+v", got, usual)
		}
	}
}

// Otherwise a region that was sent a prompt once would seem to be the only one that has it.
func TestCachesThatAreOffAreNotComparedWithOtherRegions(t *testing.T) {
	for _, isOff := range []bool{false, true} {
		p := caching("a=llama:64")
		p.SetFacts(epoch, "a", "llama", core.Facts{CacheOff: isOff, At: epoch})
		complete(t, p, epoch, conversation(1, 72), 0)
		if got := p.CachedPrefix(epoch, conversation(1, 73)); (got.BytesPerSecond == 0) != isOff {
			t.Errorf("cache off %t: got %+v", isOff, got)
		}
	}
}

// A pod that counted as small would never again get enough requests to show that it can run more.
func TestQueueSeenTwiceByChanceDoesNotStarveAPod(t *testing.T) {
	p := caching("a=llama b=llama")
	var now time.Time
	for i := range 60 {
		now = at(time.Duration(1+i) * time.Second)
		onA, onB := core.Facts{At: now}, core.Facts{At: now}
		if i < 2 {
			onA = core.Facts{Active: 1, Waiting: 1, KV: 50, At: now}
			onB = core.Facts{Active: 12, KV: 300, At: now}
		}
		p.SetFacts(now, "a", "llama", onA)
		p.SetFacts(now, "b", "llama", onB)
	}
	for range 8 {
		p.Claim(now, core.Query{Request: core.Request{Model: "llama"}})
	}
	if a, _ := p.Pod("a", "llama"); a.InFlight != 4 {
		t.Errorf("the pod got %d of 8 requests: %+v", a.InFlight, a)
	}
}

func TestCachedTokensFollowTheIndexAndTheCounters(t *testing.T) {
	p := caching("a=llama:8")
	all := pods("a=llama:8")
	all[0].OpenAI = all[0].HTTP
	p.SetPods(at(0), all)
	p.SetChecks(at(0), "a", "llama", checksFor[core.PodReady])
	req := conversation(1, 32)
	req.Frontend = core.OpenAI
	var queries uint64
	// The engine finds nothing, so the one estimate is not repeated.
	for i, want := range []int64{0, 992, 0, 0} {
		now := at(time.Duration(i+1) * time.Second)
		p.SetFacts(now, "a", "llama", core.Facts{At: now, CacheBlock: 16, CacheQueries: queries})
		l, _ := p.Claim(now, req)
		if got := l.CachedTokens().Tokens(1000); got != want {
			t.Errorf("request %d: %d cached tokens, want %d", i, got, want)
		}
		l.Done(now, core.Outcome{End: core.EndServed, PromptTokens: 1000})
		queries += 1000
	}
}

// converse has each of n conversations of 50,000 tokens take two turns, and returns the statuses soon after.
func converse(t *testing.T, p *pool.Pool, n uint64, models ...core.ModelName) []core.ModelStatus {
	t.Helper()
	for second := range 2 {
		now := at(time.Duration(second) * time.Second)
		for _, model := range models {
			for id := range n {
				req := conversation(id, 90+second)
				req.Model = model
				l, _ := startOnRank(t, p, now, req)
				l.Done(now, core.Outcome{End: core.EndServed, TTFT: time.Second, Took: time.Second, PromptTokens: 50_000})
			}
		}
	}
	p.Models(at(2*time.Second), nil)
	return p.Models(at(3*time.Second), nil)
}

func TestConversationsCountWhateverIsKnownOfTheCache(t *testing.T) {
	for name, c := range map[string]struct {
		facts                  core.Facts
		stated                 int64
		size, proven, contexts uint64
		isUnproven             bool
	}{
		"no size":         {core.Facts{}, 0, 0, 0, 200_000, true},
		"a reported size": {core.Facts{CacheTokens: 1_000_000}, 0, 1_000_000, 100_000, 200_000, true},
		"a stated size":   {core.Facts{CacheTokens: 1_000_000}, 300_000, 300_000, 300_000, 200_000, false},
		"no cache":        {core.Facts{CacheOff: true}, 0, 0, 0, 0, false},
	} {
		o := pool.DefaultOptions()
		o.Prefixes = new(prefix.Index)
		o.CacheTokens = func(core.ModelName) int64 { return c.stated }
		p := readyWith(o, "a=llama:64")
		c.facts.At = epoch
		p.SetFacts(epoch, "a", "llama", c.facts)
		got := converse(t, p, 4, "llama")[0]
		if got.CacheTokens != c.size || got.ProvenCache != c.proven || got.ContextTokens != c.contexts || got.CacheUnproven != c.isUnproven {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}

func TestNamesOfOneModelShareItsCache(t *testing.T) {
	p := caching("a=big,llama")
	for _, name := range []core.ModelName{"big", "llama"} {
		p.SetFacts(epoch, "a", name, core.Facts{At: epoch, Engine: "llama", CacheTokens: 500_000})
	}
	for _, got := range converse(t, p, 8, "big", "llama") {
		if got.ContextTokens != 400_000 || got.CacheTokens != 250_000 {
			t.Errorf("%s needs %d of %d tokens, want 400,000 of half the cache", got.Name, got.ContextTokens, got.CacheTokens)
		}
	}
}

func TestMeasuredCacheOutlastsTheAgentAndItsPods(t *testing.T) {
	const cache = `{"model":"llama","reported":8000000,"proven":900000,"limit":1000000}`
	p, err := restored([]byte(`{"version":1,"proofs":[],"caches":[`+cache+`]}`), "a")
	p.SetFacts(epoch, "a", "llama", core.Facts{At: epoch, CacheTokens: 8_010_000})
	if got := p.Models(at(time.Second), nil)[0]; err != nil || got.CacheTokens != 1_000_000 || got.ProvenCache != 900_000 {
		t.Errorf("got %+v, %v", got, err)
	}
	if saved := string(p.Proofs()); !strings.Contains(saved, cache) {
		t.Errorf("the file has %s", saved)
	}
	if _, err := restored([]byte(`{"version":1,"caches":[{"model":"llama","proven":-1}]}`), "a"); err == nil {
		t.Error("a negative size was accepted")
	}
}

// After a restart, the gauges show only the present load, which says nothing about the pod's size.
func TestRestartedPodGetsItsShareOfALightLoad(t *testing.T) {
	wereFull := func() *pool.Pool {
		p := caching("a=llama b=llama")
		for i := range 5 {
			full := core.Facts{Active: 32, Waiting: 9, KV: 100, At: at(time.Duration(1+i) * time.Second)}
			p.SetFacts(full.At, "a", "llama", full)
			p.SetFacts(full.At, "b", "llama", full)
		}
		return p
	}
	for name, restart := range map[string]func() *pool.Pool{
		"the pod": func() *pool.Pool {
			p := wereFull()
			p.SetChecks(at(6*time.Second), "a", "llama", checksFor[core.PodGone])
			p.SetChecks(at(7*time.Second), "a", "llama", checksFor[core.PodWarming])
			return p
		},
		"the agent": func() *pool.Pool {
			p := caching("")
			if err := p.RestoreProofs(wereFull().Proofs()); err != nil {
				t.Fatal(err)
			}
			p.SetPods(epoch, pods("a=llama b=llama"))
			p.SetChecks(epoch, "a", "llama", checksFor[core.PodReady])
			p.SetChecks(epoch, "b", "llama", checksFor[core.PodReady])
			return p
		},
	} {
		p, now := restart(), at(5*time.Minute)
		for _, running := range [][2]int{{1, 5}, {0, 0}} {
			now = now.Add(time.Second)
			p.SetFacts(now, "a", "llama", core.Facts{Active: running[0], At: now})
			p.SetFacts(now, "b", "llama", core.Facts{Active: running[1], At: now})
			p.Tick(now)
		}
		for range 10 {
			p.Claim(now, core.Query{Request: core.Request{Model: "llama"}})
		}
		if a, _ := p.Pod("a", "llama"); a.InFlight != 5 {
			t.Errorf("after a restart of %s: %s", name, show(p))
		}
	}
}
