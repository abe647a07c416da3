package pool_test

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
)

const perToken = 25 * time.Millisecond

// chat is a request and what its pod makes of it.
type chat struct {
	prompt, tokens int           // in tokens
	delay          time.Duration // before the first token, for a reason that no size shows
}

// desk runs requests on pods of given speeds, in virtual time.
type desk struct {
	*pool.Pool
	t       *testing.T
	now     time.Time
	streams bool
	slower  map[core.PodID]float64
	read    int // the prompt tokens that a pod reads while it generates one; 100 by default
}

// forBothKinds runs test with and without streams.
func forBothKinds(t *testing.T, newPool func() *pool.Pool, test func(*testing.T, *desk)) {
	for name, streams := range map[string]bool{"streamed": true, "whole": false} {
		t.Run(name, func(t *testing.T) {
			test(t, &desk{Pool: newPool(), t: t, now: at(time.Second), streams: streams, slower: map[core.PodID]float64{}})
		})
	}
}

func twoPods() *pool.Pool { return ready("a=llama:1 b=llama:1") }

func (d *desk) request(c chat) core.Query {
	return core.Query{Request: core.Request{Model: "llama", Replayable: true, Streams: d.streams, PromptBytes: 4 * c.prompt}}
}

// finish ends the request of l, which began at d.now, and advances the time to its end.
func (d *desk) finish(l *pool.Lease, c chat) {
	step := time.Duration(cmp.Or(d.slower[l.Pod().ID], 1) * float64(perToken))
	first := c.delay + 2*step + time.Duration(c.prompt*int(step)/cmp.Or(d.read, 100))
	out := core.Outcome{
		End: core.EndServed, Took: first + time.Duration(c.tokens-1)*step, Parts: d.streams,
		Prompt: 4 * c.prompt, PromptTokens: c.prompt, OutputTokens: c.tokens,
	}
	if out.TTFT = out.Took; d.streams {
		out.TTFT = first
		l.RecordFirstToken(d.now.Add(first), first, out.Prompt)
	}
	d.now = d.now.Add(out.Took)
	l.Done(d.now, out)
}

func (d *desk) claim(req core.Query) *pool.Lease {
	d.t.Helper()
	l, refusal := d.Claim(d.now, req)
	if refusal != pool.Claimed {
		d.t.Fatal(refusal)
	}
	return l
}

// ask sends n requests, one at a time, and returns the names of their pods in a row.
func (d *desk) ask(n int, next func() chat) (pods string) {
	for range n {
		c := next()
		l := d.claim(d.request(c))
		d.finish(l, c)
		pods += string(l.Pod().ID)
	}
	return pods
}

func short() chat { return chat{prompt: 50, tokens: 20} }

func (d *desk) namedSlow() (pods string) {
	d.now = d.now.Add(time.Second)
	d.Tick(d.now)
	for _, p := range d.Pods() {
		if strings.HasPrefix(p.Why, pool.SlowPrefix) {
			pods += string(p.ID)
		}
	}
	return pods
}

func TestOneUserLeavesASlowPodAndFindsItRecovered(t *testing.T) {
	for _, algorithm := range []string{balance.CacheAwareName, "least-connections", "round-robin", "weighted"} {
		newPool := func() *pool.Pool {
			o := pool.DefaultOptions()
			o.Selector = func(core.ModelName) balance.Selector { s, _ := balance.ByName(algorithm, nil); return s }
			return readyWith(o, "a=llama:1 b=llama:1")
		}
		forBothKinds(t, newPool, func(t *testing.T, d *desk) {
			d.slower["b"] = 10
			if got := d.ask(30, short); strings.Count(got, "b") != 2 {
				t.Errorf("%s: at first, requests went to %s", algorithm, got)
			}
			d.now = d.now.Add(24 * time.Hour)
			if n := strings.Count(d.ask(1000, short), "b"); n == 0 || n > 20 {
				t.Errorf("%s: a day later, the slow pod got %d of 1000", algorithm, n)
			}
			if b := d.Pods()[1]; b.State != core.PodReady || !strings.Contains(b.Why, "about 10 times as long") {
				t.Errorf("%s: it is %v: %s", algorithm, b.State, b.Why)
			}
			d.slower["b"] = 1
			d.ask(120, short) // just over a minute
			if got := d.ask(20, short); strings.Count(got, "b") != 10 || d.namedSlow() != "" {
				t.Errorf("%s: after the recovery, requests went to %s", algorithm, got)
			}
			d.slower["a"] = 10
			if got := d.ask(30, short); strings.Count(got, "a") != 2 || d.namedSlow() != "a" {
				t.Errorf("%s: after the other pod slowed down, requests went to %s", algorithm, got)
			}
		})
	}
}

func TestQuietGatewayChecksASlowPodAgain(t *testing.T) {
	forBothKinds(t, twoPods, func(t *testing.T, d *desk) {
		everyMinute := func() chat { d.now = d.now.Add(time.Minute); return short() }
		d.slower["b"] = 10
		d.ask(6, short)
		if d.slower["b"] = 1; d.namedSlow() != "b" {
			t.Fatal("the slow pod was not found")
		}
		if got := d.ask(5, everyMinute); d.namedSlow() != "" {
			t.Errorf("five minutes after its recovery, it is still slow; requests went to %s", got)
		}
		d.slower["b"] = 10
		if got := d.ask(120, everyMinute); strings.Count(got, "b") > 10 {
			t.Errorf("while it stayed slow for two hours, requests went to %s", got)
		}
	})
}

func TestSizesDoNotMakeAPodSlow(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	varied := func() int { return int(4 * math.Pow(100, rng.Float64())) }
	turn := 0
	alternate := func(a, b chat) func() chat {
		return func() chat { turn++; return [...]chat{a, b}[turn%2] }
	}
	for name, next := range map[string]func() chat{
		"random":              func() chat { return chat{prompt: 50 * varied(), tokens: varied()} },
		"alternating answers": alternate(chat{prompt: 50, tokens: 4}, chat{prompt: 50, tokens: 400}),
		"alternating prompts": alternate(chat{prompt: 50, tokens: 4}, chat{prompt: 50_000, tokens: 4}),
	} {
		forBothKinds(t, twoPods, func(t *testing.T, d *desk) {
			if n := strings.Count(d.ask(400, next), "b"); n != 200 {
				t.Errorf("%s: one of two equal pods got %d of 400", name, n)
			}
		})
	}
}

func TestPassingDelaysAreSoonForgotten(t *testing.T) {
	odd := chat{prompt: 50, tokens: 20, delay: 20 * time.Second}
	forBothKinds(t, twoPods, func(t *testing.T, d *desk) {
		d.ask(1, func() chat { return odd })
		if got := d.ask(20, short); strings.Count(got, "b") != 10 {
			t.Errorf("after one slow start, requests went to %s", got)
		}
		pinned := d.request(odd)
		pinned.Pods = []core.PodID{"b"}
		for range 5 {
			d.finish(d.claim(pinned), odd)
		}
		d.ask(40, short)
		if got := d.ask(20, short); strings.Count(got, "b") != 10 {
			t.Errorf("after odd requests on one pod, others went to %s", got)
		}
	})
}

func TestKindsOfRequestsDoNotMakeAPodSlow(t *testing.T) {
	for _, read := range []int{10, 2000} {
		forBothKinds(t, twoPods, func(t *testing.T, d *desk) {
			d.read = read
			short, summary := chat{prompt: 20, tokens: 50}, chat{prompt: 20_000, tokens: 1}
			d.ask(80, func() chat { return short })
			for range 3 {
				req := d.request(summary)
				req.Pods = []core.PodID{"a"}
				d.finish(d.claim(req), summary)
			}
			if pods := d.ask(10, func() chat { return short }); strings.Count(pods, "a") < 4 || strings.Count(pods, "b") < 4 {
				t.Errorf("at %d tokens read for each generated one, the next requests went to %s", read, pods)
			}
		})
	}
}

func TestAPodThatOnlyReadsCanBeSlow(t *testing.T) {
	forBothKinds(t, twoPods, func(t *testing.T, d *desk) {
		d.slower["a"] = 10
		if pods := d.ask(60, func() chat { return chat{prompt: 4000, tokens: 1} }); strings.Count(pods[10:], "a") > 5 {
			t.Errorf("the requests went to %s", pods)
		}
	})
}

// A pod that reads a long prompt pauses all its other requests at once.
func TestOnePauseDoesNotMakeABusyPodSlow(t *testing.T) {
	forBothKinds(t, func() *pool.Pool { return ready("a=llama:8 b=llama:8") }, func(t *testing.T, d *desk) {
		short := chat{prompt: 100, tokens: 50}
		d.ask(80, func() chat { return short })
		began, req := d.now, d.request(short)
		req.Pods = []core.PodID{"a"}
		for _, l := range []*pool.Lease{d.claim(req), d.claim(req), d.claim(req)} {
			d.now = began
			d.finish(l, chat{prompt: 100, tokens: 50, delay: 10 * time.Second})
		}
		if pods := d.ask(10, func() chat { return short }); strings.Count(pods, "a") < 4 {
			t.Errorf("the next requests went to %s", pods)
		}
	})
}

func TestUniformSlowdownLeavesNoPodSlow(t *testing.T) {
	forBothKinds(t, func() *pool.Pool { return ready("a=llama:8 b=llama:8 c=llama:8") }, func(t *testing.T, d *desk) {
		d.ask(60, short)
		d.slower = map[core.PodID]float64{"a": 10, "b": 10, "c": 10}
		d.ask(9, short)
		if got := d.ask(30, short); strings.Count(got, "a") != 10 || d.namedSlow() != "" {
			t.Errorf("requests went to %s", got)
		}
	})
}

func TestFullBatchIsNotSlowBesideAnEmptyPod(t *testing.T) {
	forBothKinds(t, func() *pool.Pool { return ready("a=llama:64 b=llama:64") }, func(t *testing.T, d *desk) {
		pinned := d.request(short())
		pinned.Pods, pinned.Streams = []core.PodID{"b"}, false
		for range 30 {
			d.claim(pinned)
		}
		d.slower["b"] = 6
		d.ask(20, short)
		pinned.Streams = d.streams
		for range 20 {
			d.finish(d.claim(pinned), short())
		}
		if got := d.namedSlow(); got != "" {
			t.Errorf("%s is slow", got)
		}
	})
}

func TestSlowPodTakesWhatItFinishesSooner(t *testing.T) {
	forBothKinds(t, twoPods, func(t *testing.T, d *desk) {
		d.slower["b"] = 10
		d.ask(30, short)
		req := d.request(short())
		d.claim(req)
		goesTo := func(req core.Query) core.PodID {
			l, _ := d.Claim(d.now, req)
			if l == nil {
				return "queue"
			}
			l.Done(d.now, core.Outcome{End: core.EndNotStarted})
			return l.Pod().ID
		}
		behindFew, behindMany, retry := req, req, req
		behindFew.Queued, behindMany.Queued, retry.Tried = 3, 12, []core.PodID{"a"}
		got := []core.PodID{goesTo(req), goesTo(behindFew), goesTo(behindMany), goesTo(retry)}
		if want := []core.PodID{"queue", "queue", "b", "b"}; !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
		began := d.now
		for goesTo(req) == "queue" && d.now.Sub(began) < time.Minute {
			d.now = d.now.Add(pool.TickEvery)
		}
		if waited := d.now.Sub(began); waited < 2*time.Second || waited > 10*time.Second {
			t.Errorf("a standing queue reached the slow pod after %v", waited)
		}
	})
}

func TestOneUserFindsTheFastServerThatHasNotLoadedTheModel(t *testing.T) {
	newPool := func() *pool.Pool {
		return ollamas("a=llama b=llama", map[core.PodID][]core.ModelName{"a": nil, "b": {"llama"}})
	}
	forBothKinds(t, newPool, func(t *testing.T, d *desk) {
		d.slower["b"] = 10
		loaded := map[core.PodID]bool{"b": true}
		ask := func(n int) (pods string) {
			for range n {
				c, l := short(), d.claim(d.request(short()))
				if !loaded[l.Pod().ID] {
					c.delay, loaded[l.Pod().ID] = 20*time.Second, true
				}
				d.finish(l, c)
				d.SetLoadedModels(d.now, l.Pod().ID, []core.ModelName{"llama"})
				d.now = d.now.Add(time.Second)
				pods += string(l.Pod().ID)
			}
			return pods
		}
		if got := ask(30); !strings.HasSuffix(got, strings.Repeat("a", 20)) {
			t.Errorf("requests went to %s", got)
		}
		clear(loaded)
		d.SetLoadedModels(d.now, "a", nil)
		d.SetLoadedModels(d.now, "b", nil)
		if got := ask(5); got != "aaaaa" {
			t.Errorf("after both had unloaded the model, requests went to %s", got)
		}
		d.slower["b"] = 1
		if got := ask(80); strings.Count(got[60:], "b") != 10 {
			t.Errorf("after the recovery, requests went to %s", got)
		}
	})
}
