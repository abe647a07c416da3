package pool_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// workload describes requests, whose sizes in tokens are lognormal around the medians, and the pod that serves them.
type workload struct {
	prompt, output float64
	read           float64 // the tokens that the pod reads while it generates one
	slower         float64
	streams        bool
	hidden         int // tokens that the pod generates before the first one that it sends
}

var chats = workload{prompt: 1000, output: 250, read: 200, slower: 1, streams: true}

func (w workload) slowerBy(factor float64) workload {
	w.slower = factor
	return w
}

// serveOne serves a request with noisy times, without advancing the clock.
func (r *region) serveOne(rng *rand.Rand, key string, w workload) {
	prompt, output := 1+int(w.prompt*math.Exp(0.7*rng.NormFloat64())), 1+int(w.output*math.Exp(0.8*rng.NormFloat64()))
	token := w.slower * math.Exp(0.15*rng.NormFloat64()) * float64(20*time.Millisecond)
	ttft := time.Duration(token * (1 + float64(prompt)/w.read + float64(w.hidden)))
	took := ttft + time.Duration(token*float64(output))
	l := r.start(core.Query{Request: core.Request{Key: key, Streams: w.streams, PromptBytes: 4 * prompt}})
	if w.streams {
		l.RecordFirstToken(r.now, ttft, 4*prompt)
	} else {
		ttft = took
	}
	out := core.Outcome{End: core.EndServed, TTFT: ttft, Took: took, Parts: w.streams, PromptTokens: prompt, OutputTokens: output + w.hidden}
	if w.streams {
		out.Events = output
	}
	l.Done(r.now, out)
}

// serveFor serves four requests a second, and returns how often a published speed changed.
func (r *region) serveFor(d time.Duration, rng *rand.Rand, w workload) (changes int) {
	for end := r.now.Add(d); r.now.Before(end); {
		before := r.status()
		r.serveOne(rng, "", w)
		r.wait(250 * time.Millisecond)
		if s := r.status(); s.Speed != before.Speed || s.StartSpeed != before.StartSpeed {
			changes++
		}
	}
	return changes
}

// settledRegion returns a region that has served a workload for long enough to know its usual speed.
func settledRegion(t *testing.T, w workload) (*region, *rand.Rand) {
	t.Helper()
	r, rng := newRegion(t, "a=llama:64"), rand.New(rand.NewPCG(1, 2))
	r.serveFor(2*time.Minute, rng, w)
	if s := r.status(); !s.Speed.IsKnown() || s.StartSpeed.IsKnown() != w.streams {
		t.Fatalf("the speeds are %+v and %+v", s.Speed, s.StartSpeed)
	}
	return r, rng
}

func TestSpeedIsSteadyAndFollowsASlowdown(t *testing.T) {
	for _, streams := range []bool{true, false} {
		w := chats
		w.streams = streams
		r, rng := settledRegion(t, w)
		if changes := r.serveFor(10*time.Minute, rng, w); changes > 3 {
			t.Errorf("the published speeds changed %d times on steady pods", changes)
		}
		usual := r.status()
		r.serveFor(10*time.Second, rng, w.slowerBy(6))
		slow := r.status()
		if got := slow.Speed.Slowdown(usual.Speed); got < 3 || got > 6 || slow.Speed.SinceUsual() < 3 || usual.Speed.Usual != 0 {
			t.Errorf("streams %t: a slowdown of %.1f after 10 s, want 6 less chance; %+v, and before %+v", streams, got, slow.Speed, usual.Speed)
		}
		if got := slow.StartSpeed.Slowdown(usual.StartSpeed); streams && (got < 2.5 || got > 6) {
			t.Errorf("first tokens show a slowdown of %.1f", got)
		}
		if got, _ := r.pool.Speed(r.now, "llama"); got != slow.Speed {
			t.Errorf("the gateway goes by %+v, and directors by %+v", got, slow.Speed)
		}
		r.wait(5 * time.Minute)
		if s := r.status(); s.Speed.Slowdown(usual.Speed) < 3 {
			t.Errorf("the slowdown is forgotten between two trial requests: %+v", s.Speed)
		}
		r.wait(5*time.Minute + 2*time.Second)
		if s := r.status(); s.Speed.IsKnown() || s.StartSpeed.IsKnown() {
			t.Errorf("the slowdown is still reported after ten minutes without requests: %+v", s)
		}
	}
}

// A region that holds a few long turns finishes few of them, and each further sample that it waits for costs a user a slow turn.
func TestTwoRequestsShowALargeSlowdown(t *testing.T) {
	r, rng := settledRegion(t, chats)
	usual := r.status().Speed
	for _, want := range []bool{false, true} {
		r.serveOne(rng, "", chats.slowerBy(6))
		r.wait(2 * time.Second)
		if got := r.status().Speed.Slowdown(usual); got > 2 != want {
			t.Errorf("a slowdown of %.1f, want one over 2: %t", got, want)
		}
	}
}

func TestThreeTrialsEndASlowdown(t *testing.T) {
	r, rng := settledRegion(t, chats)
	r.serveFor(time.Minute, rng, chats.slowerBy(6))
	for i := range 3 {
		r.wait(20 * time.Second)
		r.serveOne(rng, "", chats)
		r.wait(time.Second)
		if i == 0 && r.status().Speed.Usual == 0 {
			t.Error("one fast request ended the slowdown")
		}
	}
	if s := r.status(); s.Speed.Usual != 0 || s.StartSpeed.Usual != 0 {
		t.Errorf("the speeds are still %+v and %+v", s.Speed, s.StartSpeed)
	}
}

func TestOtherRequestsAreNoSlowdown(t *testing.T) {
	for _, read := range []float64{20, 200, 800} {
		var all []core.ModelStatus
		for _, w := range []workload{
			{prompt: 1000, output: 250, streams: true}, {prompt: 1000, output: 250}, {prompt: 30, output: 4000, streams: true},
			{prompt: 50_000, output: 20, streams: true}, {prompt: 30, output: 1},
		} {
			w.read, w.slower = read, 1
			r, _ := settledRegion(t, w)
			all = append(all, r.status())
		}
		for i, a := range all {
			for j, b := range all {
				if got := max(a.Speed.Slowdown(b.Speed), a.StartSpeed.Slowdown(b.StartSpeed)); got > 1.2 {
					t.Errorf("reading %v times as fast: with workload %d, an equal pod seems %.1f times slower than with %d", read, i, got, j)
				}
			}
		}
	}
}

func TestFullerBatchIsNoSlowdown(t *testing.T) {
	for _, c := range []struct {
		factor float64
		isSlow bool
	}{{3, false}, {18, true}} {
		r, rng := settledRegion(t, chats)
		usual := r.status().Speed
		for range 50 {
			r.start(core.Query{Request: core.Request{Streams: true}}).RecordFirstToken(r.now, time.Millisecond, 0)
		}
		r.serveFor(10*time.Second, rng, chats.slowerBy(c.factor))
		if got := r.status().Speed.Slowdown(usual); got > 1 != c.isSlow {
			t.Errorf("requests that take %v times as long in a batch of 50 show a slowdown of %.1f", c.factor, got)
		}
	}
}

func TestColdCacheIsNotSlow(t *testing.T) {
	// speed serves prompts of 40,000 bytes, of which the first 37,000 are one of a number of system prompts.
	speed := func(systemPrompts int) core.Speed {
		r := newRegion(t, "a=llama:8")
		for i := range 100 {
			var h prefix.Hasher
			fmt.Fprintf(&h, "%-37000d%-3000d", i%systemPrompts, i)
			ttft := 75 * time.Millisecond
			if i < systemPrompts {
				ttft = time.Second
			}
			l := r.start(core.Query{Request: core.Request{Streams: true, PromptBytes: 40_000, Blocks: h.Blocks()}})
			l.RecordFirstToken(r.now, ttft, 40_000)
			l.Done(r.now, core.Outcome{End: core.EndServed})
			r.wait(250 * time.Millisecond)
		}
		return r.status().StartSpeed
	}
	if cold, warm := speed(100), speed(1); cold.Took < 10*warm.Took || !warm.IsKnown() || cold.Slowdown(warm) > 1.25 {
		t.Errorf("the cold region has the speed %v and the warm one %v", cold, warm)
	}
}

// A cache hit that the agent does not know of looks like a very fast response to a long prompt.
func TestCacheHitsAreNoChangeOfSpeed(t *testing.T) {
	r, rng := newRegion(t, "a=llama:8"), rand.New(rand.NewPCG(7, 8))
	var published []core.Speed
	for i := range 4000 {
		ttft := 800 * time.Millisecond
		if rng.IntN(2) == 0 {
			ttft = 50 * time.Millisecond
		}
		r.serve(40_000, ttft)
		if r.wait(500 * time.Millisecond); i > 120 {
			published = slices.Compact(append(published, r.status().StartSpeed))
		}
	}
	for _, a := range published {
		for _, b := range published {
			if got := a.Slowdown(b); got > 1.25 || !a.IsKnown() {
				t.Fatalf("the speed %v is %.1f times slower than %v", a, got, b)
			}
		}
	}
}

func TestLateTokensCountBeforeTheyArrive(t *testing.T) {
	r, _ := settledRegion(t, chats)
	usual := r.status().StartSpeed
	for range 8 {
		r.start(core.Query{Request: core.Request{Streams: true, PromptBytes: 4000}}).Progress().Mark()
		r.wait(2 * time.Second)
	}
	if got := r.status().StartSpeed.Slowdown(usual); got < 5 {
		t.Errorf("a slowdown of %.1f while no first token comes, want at least 5", got)
	}
}

func TestOverdueCallsCountBeforeTheyFinish(t *testing.T) {
	calls := chats
	calls.streams = false
	for _, othersFinish := range []bool{false, true} {
		r, rng := settledRegion(t, calls)
		usual := r.status().Speed
		for i := range 80 {
			if i < 10 {
				r.start(core.Query{Request: core.Request{PromptBytes: 4000}}).Progress().Mark()
			}
			if othersFinish {
				r.serveOne(rng, "", calls)
			}
			r.wait(time.Second)
		}
		if got := r.status().Speed.Slowdown(usual); othersFinish && got != 1 || !othersFinish && got < 2 {
			t.Errorf("a slowdown of %.1f while ten calls take twelve times as long as usual; others finish: %t", got, othersFinish)
		}
	}
}

func TestDelayOfConcurrentStreamsCounts(t *testing.T) {
	// after returns the speeds before and after streams have started in groups of eight. ttft gives the wait of each.
	after := func(ttft func(position int) time.Duration) (usual, now core.Speed) {
		r, _ := settledRegion(t, chats)
		usual = r.status().StartSpeed
		for range 20 {
			var group []*pool.Lease
			for range 8 {
				group = append(group, r.start(core.Query{Request: core.Request{Streams: true, PromptBytes: 4000}}))
			}
			for i, l := range group {
				l.RecordFirstToken(r.now, ttft(i+1), 4000)
				l.Done(r.now, core.Outcome{End: core.EndServed})
			}
			r.wait(time.Second)
		}
		return usual, r.status().StartSpeed
	}
	const usualTTFT = 120 * time.Millisecond
	if usual, now := after(func(i int) time.Duration { return time.Duration(i) * usualTTFT }); now.Slowdown(usual) != 1 {
		t.Errorf("a pod that reads prompts in turn seems %.1f times slower", now.Slowdown(usual))
	}
	if usual, now := after(func(i int) time.Duration { return 3*time.Second + time.Duration(i)*usualTTFT }); now.Slowdown(usual) < 10 {
		t.Errorf("with a delay of 25 times the usual TTFT, the pod seems %.1f times slower", now.Slowdown(usual))
	}
	if usual, now := after(func(int) time.Duration { return usualTTFT }); usual.Slowdown(now) != 1 {
		t.Errorf("a pod that starts short prompts together seems %.1f times faster", usual.Slowdown(now))
	}
}

// Two senders flood the region with requests that take longer or shorter than their size suggests, while the others
// send a request a second.
func TestSpeedResistsTwoSenders(t *testing.T) {
	short := chats.slowerBy(30)
	short.prompt /= 10
	for name, c := range map[string]struct {
		others      int
		flood, rest workload
		isSlow      bool
	}{
		"slow":                 {1, chats.slowerBy(10), chats, false},
		"slow at another size": {1, short, chats, false},
		"slow among many":      {8, chats.slowerBy(10), chats, false},
		"fast":                 {3, chats.slowerBy(0.01), chats, false},
		"slow for everyone":    {1, chats.slowerBy(10), chats.slowerBy(10), true},
	} {
		r, rng := newRegion(t, "a=llama:8"), rand.New(rand.NewPCG(3, 4))
		for i := range 40 {
			r.serveOne(rng, fmt.Sprint(i%c.others), chats)
			r.wait(time.Second)
		}
		usual := r.status()
		for i := range 400 {
			r.serveOne(rng, "bad", c.flood)
			r.serveOne(rng, "worse", c.flood)
			if i%4 == 0 {
				r.serveOne(rng, fmt.Sprint(i/4%c.others), c.rest)
			}
			r.wait(250 * time.Millisecond)
			s := r.status()
			for _, pair := range [][2]core.Speed{{s.Speed, usual.Speed}, {s.StartSpeed, usual.StartSpeed}} {
				is, was := pair[0], pair[1]
				if (i >= 40 || !c.isSlow) && (is.Slowdown(was) > 1 != c.isSlow || was.Slowdown(is) > 1) {
					t.Fatalf("%s: after %d s the speed is %v, and was %v", name, i/4, is, was)
				}
			}
		}
	}
}

func TestFewSendersCannotHideLateFirstTokens(t *testing.T) {
	reasoning := chats
	reasoning.hidden = 1000
	for name, c := range map[string]struct {
		withholders, others int
		isCompared          bool
	}{
		"one of two":    {1, 1, true},
		"two of five":   {2, 3, true},
		"the only one":  {1, 0, false},
		"both":          {2, 0, false},
		"three of four": {3, 1, false},
	} {
		r, rng := newRegion(t, "a=llama:64"), rand.New(rand.NewPCG(5, 6))
		plain, _ := settledRegion(t, chats)
		serve := func(seconds int, slower float64) float64 {
			for range seconds {
				for i := range c.others {
					r.serveOne(rng, fmt.Sprint("chats", i), chats.slowerBy(slower))
				}
				for i := range c.withholders {
					r.serveOne(rng, fmt.Sprint("reasoning", i), reasoning.slowerBy(slower))
				}
				r.wait(time.Second)
			}
			return r.status().StartSpeed.Slowdown(plain.status().StartSpeed)
		}
		if got := serve(120, 1); got != 1 {
			t.Errorf("%s: withheld tokens show a slowdown of %.1f", name, got)
		}
		if got := serve(20, 6); got > 2.5 != c.isCompared {
			t.Errorf("%s: first tokens that take six times as long show a slowdown of %.1f", name, got)
		}
	}
}
