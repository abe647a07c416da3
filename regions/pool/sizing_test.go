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

// openStream claims a pod for a stream with a 1,000-byte prompt.
func openStream(t *testing.T, p *pool.Pool, now time.Time, blocks ...uint64) *pool.Lease {
	t.Helper()
	l, refusal := p.Claim(now, core.Query{Request: core.Request{Model: "llama", Streams: true, PromptBytes: 1000, Prefix: blocks}})
	if refusal != pool.Claimed {
		t.Fatalf("claim: %v", refusal)
	}
	return l
}

// runStreams opens n streams, each of which gets its first token after 100 ms.
func runStreams(t *testing.T, p *pool.Pool, n int, blocks ...uint64) (pods map[core.PodID]int) {
	t.Helper()
	pods = map[core.PodID]int{}
	for range n {
		l := openStream(t, p, epoch, blocks...)
		l.RecordFirstToken(epoch, 100*time.Millisecond, 1000)
		pods[l.Pod().ID]++
	}
	return pods
}

func inferring(text string) *pool.Pool {
	o := pool.DefaultOptions()
	o.Infer = true
	return readyWith(o, text)
}

func TestFullEngineGetsNoRequests(t *testing.T) {
	for name, c := range map[string]struct {
		facts       core.Facts
		slots, room int
	}{
		"memory half used":    {core.Facts{Active: 45, KV: 450}, 90, 45},
		"memory nearly used":  {core.Facts{Active: 95, KV: 950}, 90, 0},
		"requests wait":       {core.Facts{Active: 40, Waiting: 24}, 40, 0},
		"Triton's next batch": {core.Facts{Active: -1, Waiting: 24}, 256, 232},
	} {
		p := ready("a=llama:256")
		for _, c.facts.At = range []time.Time{at(time.Second), at(2 * time.Second)} {
			p.SetFacts(c.facts.At, "a", "llama", c.facts)
		}
		fitting, configured := p.PodSize("llama")
		if status := p.Models(c.facts.At, nil)[0]; status.Slots != core.Slots(c.slots) || fitting != status.Slots || configured != core.Slots(256) {
			t.Errorf("%s: status has %d milli-slots, pod size is %d of %d; want %d slots", name, status.Slots, fitting, configured, c.slots)
		}
		if got := room(p, c.facts.At); got != c.room {
			t.Errorf("%s: room for %d requests, want %d", name, got, c.room)
		}
	}
}

func TestStaleQueueDoesNotBlockAPod(t *testing.T) {
	for name, reportFor := range map[string]time.Duration{"frozen gauges": 5 * time.Minute, "failed scrapes": 3 * time.Second} {
		p, d := ready("a=llama:256"), time.Second
		for ; d < 5*time.Minute; d += time.Second {
			if p.Tick(at(d)); d < reportFor {
				p.SetFacts(at(d), "a", "llama", core.Facts{Active: 1, Waiting: 2, At: at(d)})
			}
		}
		if room(p, at(d)) == 0 {
			t.Errorf("%s: the pod is still full: %s", name, show(p))
		}
	}
}

func TestPromptFirstTokensRaiseUnknownSlots(t *testing.T) {
	p := inferring("a=llama")
	runStreams(t, p, 100)
	wantShow(t, p, "a/llama ready 100/200")

	p = inferring("a=llama b=llama")
	for range 20 {
		l, _ := p.Claim(epoch, core.Query{Request: core.Request{Model: "llama", Streams: true}, Pods: []core.PodID{"a"}})
		l.RecordFirstToken(epoch, time.Second, 0)
	}
	p.Tick(at(time.Second))
	wantShow(t, p, "a/llama ready 20/40; b/llama ready 0/40") // a busy pod must not seem larger

	p = inferring("a=llama:16")
	runStreams(t, p, 16)
	wantShow(t, p, "a/llama ready 16/16")
}

func TestLateFirstTokensLowerSlots(t *testing.T) {
	for name, c := range map[string]struct {
		late      int
		overtaken bool
		want      string
	}{
		"a queue":                 {3, false, "a/llama ready 43/36"},
		"one slow request":        {1, false, "a/llama ready 41/256"},
		"a later request started": {3, true, "a/llama ready 44/256"},
	} {
		t.Run(name, func(t *testing.T) {
			p := inferring("a=llama:256")
			runStreams(t, p, 40)
			for range c.late {
				openStream(t, p, epoch)
			}
			if c.overtaken {
				runStreams(t, p, 1)
			}
			p.Tick(at(2 * time.Second))
			p.Tick(at(3 * time.Second))
			wantShow(t, p, c.want)
		})
	}
}

func TestLateFirstTokensOverruleGaugesThatClaimRoom(t *testing.T) {
	for name, c := range map[string]struct {
		late, reported int
		lasts          time.Duration
		slots          int
	}{
		"a hidden queue":   {10, 0, 8 * time.Second, 36},
		"a reported queue": {10, 10, 8 * time.Second, 40},
		"lagging gauges":   {10, 0, 3 * time.Second, 256},
		"one slow request": {1, 0, 8 * time.Second, 256},
	} {
		p := inferring("a=llama:256")
		runStreams(t, p, 40)
		for range c.late {
			openStream(t, p, epoch)
		}
		for d := time.Second; d <= c.lasts; d += time.Second {
			p.SetFacts(at(d), "a", "llama", core.Facts{Active: 40 + c.late - c.reported, Waiting: c.reported, Generated: int64(d), At: at(d)})
			p.Tick(at(d))
		}
		if p.Models(at(c.lasts), nil)[0].Slots != core.Slots(c.slots) {
			t.Errorf("%s: got %s, want %d slots", name, show(p), c.slots)
		}
	}
}

// In a long queue, the prompts ahead of each stream could explain its wait.
func TestHiddenBacklogProvesNoSize(t *testing.T) {
	p := inferring("a=llama")
	runStreams(t, p, 40)
	var queue []*pool.Lease
	for range 40 {
		queue = append(queue, openStream(t, p, epoch))
	}
	for _, l := range queue[:30] {
		l.RecordFirstToken(epoch, 3*time.Second, 1000)
	}
	for d := time.Second; d <= 4*time.Second; d += time.Second {
		p.SetFacts(at(d), "a", "llama", core.Facts{Active: 80, Generated: int64(d), At: at(d)})
		p.Tick(at(d))
	}
	wantShow(t, p, "a/llama ready 80/70")
}

// The pod with the fewest requests must not get a whole burst, since it reads one prompt at a time.
func TestBurstIsSpread(t *testing.T) {
	p := ready("a=llama:64 b=llama:64 c=llama:64")
	for id, n := range map[core.PodID]int{"a": 20, "b": 30, "c": 30} {
		p.SetFacts(epoch, id, "llama", core.Facts{Active: n, At: epoch})
	}
	seen := map[core.PodID]bool{}
	for range 3 {
		seen[openStream(t, p, epoch).Pod().ID] = true
	}
	if len(seen) != 3 {
		t.Errorf("three prompts went to %v", seen)
	}
}

func TestCacheAware(t *testing.T) {
	cacheAware := func() *pool.Pool {
		o := pool.DefaultOptions()
		o.Prefixes, o.Selector = new(prefix.Index), func(core.ModelName) balance.Selector { return balance.CacheAware{} }
		return readyWith(o, "a=llama:64 b=llama:64 c=llama:64")
	}
	t.Run("conversations behind one system prompt", func(t *testing.T) {
		p, homes := cacheAware(), map[core.PodID]int{}
		for id := range uint64(12) {
			first := openStream(t, p, epoch, 1, 100+id, 200+id, 300+id, 400+id, 500+id)
			first.RecordFirstToken(epoch, time.Second, 1000)
			homes[first.Pod().ID]++
			if next := runStreams(t, p, 1, 1, 100+id, 200+id, 300+id, 400+id, 500+id, 600+id); next[first.Pod().ID] != 1 {
				t.Errorf("conversation %d moved from %s to %v", id, first.Pod().ID, next)
			}
		}
		if homes["a"] != 4 || homes["b"] != 4 || homes["c"] != 4 {
			t.Errorf("conversations per pod: %v", homes)
		}
	})
	t.Run("a conversation waits for short prompts on its pod", func(t *testing.T) {
		p, pods := cacheAware(), map[core.PodID]int{}
		pods[complete(t, p, epoch, conversation(1, 72), 0)]++
		for range 3 {
			l, _ := p.Claim(epoch, conversation(1, 73))
			pods[l.Pod().ID]++
		}
		if len(pods) != 1 {
			t.Errorf("requests per pod: %v", pods)
		}
	})
	t.Run("a popular prompt is spread", func(t *testing.T) {
		if pods := runStreams(t, cacheAware(), 60, 1, 2, 3, 4, 5, 6, 7); min(pods["a"], pods["b"], pods["c"]) < 12 {
			t.Errorf("requests per pod: %v", pods)
		}
	})
}

// An engine updates its gauges once per step, so a report can miss a burst that has just arrived.
func TestBurstBetweenStepsDoesNotHideTheBatchSize(t *testing.T) {
	p := inferring("a=llama")
	first := claim(t, p, "llama")
	for range 39 {
		first.ClaimSamePod(epoch, core.Query{Request: core.Request{Model: "llama"}})
	}
	for i, waiting := range []int{0, 32, 32, 32, 0} {
		now := at(time.Duration(1+i) * time.Second)
		p.SetFacts(now, "a", "llama", core.Facts{Active: 8, Waiting: waiting, At: now})
	}
	wantShow(t, p, "a/llama ready 40/8")
}

func TestPodKeepsAShortQueueWhileItsLimitDips(t *testing.T) {
	for running, want := range map[int]int{96: 0, 70: 0, 68: 2, 20: 6} {
		p := inferring("a=llama")
		for i, active := range []int{97, running + 1, running} {
			now := at(time.Duration(1+i) * time.Second)
			p.SetFacts(now, "a", "llama", core.Facts{Active: active, Waiting: min(2, 2*i), KV: 600, At: now})
		}
		if got := room(p, at(3*time.Second)); got != want {
			t.Errorf("with %d of 97 running, there is room for %d behind 2, want %d", running, got, want)
		}
	}
}

// Of two equal pods with one slot, one lets two requests pass its queue. It must not seem to run the whole queue at once,
// and then get all of the next job.
func TestPassingAQueueProvesNoSize(t *testing.T) {
	p, now := inferring("a=llama b=llama"), epoch
	type running struct {
		lease *pool.Lease
		sent  time.Time
	}
	queues := map[core.PodID][]running{}
	offerJob := func() {
		for i := 0; i < 120 && len(queues["a"])+len(queues["b"]) < 100; i++ {
			now = now.Add(8 * time.Millisecond)
			if l, _ := p.Claim(now, core.Query{Request: core.Request{Model: "llama"}}); l != nil {
				queues[l.Pod().ID] = append(queues[l.Pod().ID], running{l, now})
			}
		}
	}
	offerJob()
	queues["b"] = slices.Concat(queues["b"][:1], queues["b"][48:50], queues["b"][1:48])
	for i := range 50 {
		now = epoch.Add(time.Duration(i+1) * time.Second)
		for _, pod := range []core.PodID{"a", "b"} {
			r := queues[pod][i]
			r.lease.Done(now, core.Outcome{End: core.EndServed, TTFT: now.Sub(r.sent), Took: now.Sub(r.sent)})
		}
	}
	clear(queues)
	offerJob()
	if a, b := len(queues["a"]), len(queues["b"]); min(a, b) < 2 || max(a, b) > 8 {
		t.Errorf("the pods got %d and %d requests", a, b)
	}
}

func TestQueueWithAPolicyStaysInTriton(t *testing.T) {
	for pods, want := range map[string]int{"a=llama": 100, "a=llama:4": 4} {
		p := inferring(pods)
		p.SetFacts(epoch, "a", "llama", core.Facts{Active: -1, Batch: 1, OwnQueue: true, At: epoch})
		for range 100 {
			p.Claim(epoch, core.Query{Request: core.Request{Model: "llama"}})
		}
		if got := p.Pods()[0].InFlight; got != want {
			t.Errorf("%s: the pod has %d requests, want %d", pods, got, want)
		}
	}
}
