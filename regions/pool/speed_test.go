package pool_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// streamFor serves four streams a second with noisy times to first token, and returns how often the published
// curve changed. Prompt sizes are lognormal around median, and slower multiplies the time per byte.
func (r *region) streamFor(d time.Duration, rng *rand.Rand, median, slower float64) (changes int) {
	for end := r.now.Add(d); r.now.Before(end); {
		before, bytes := r.status().Curve, median*math.Exp(rng.NormFloat64())
		r.serve(int(bytes), time.Duration(slower*(bytes*25+20_000)*math.Exp(0.2*rng.NormFloat64()))*time.Microsecond)
		r.wait(250 * time.Millisecond)
		if r.status().Curve != before {
			changes++
		}
	}
	return changes
}

func ratio(a, b regions.TTFTCurve) float64 {
	own, theirs := a.Versus(&b)
	return float64(own) / float64(theirs)
}

func TestCurveIsSteadyAndFollowsASlowdown(t *testing.T) {
	r, rng := newRegion(t, "a=llama:8"), rand.New(rand.NewPCG(1, 2))
	r.streamFor(time.Minute, rng, 4000, 1)
	if changes := r.streamFor(10*time.Minute, rng, 4000, 1); changes > 3 {
		t.Errorf("the curve changed %d times at a steady speed", changes)
	}
	usual := r.status()
	r.streamFor(10*time.Second, rng, 4000, 4)
	slow := r.status()
	if got := ratio(slow.Curve, usual.Curve); got < 2 || got > 6 {
		t.Errorf("the curve is %.1f times slower after 10 s, want 4 within the noise and the hysteresis", got)
	}
	if usual.UsualTTFT != 0 || slow.UsualTTFT == 0 || 2*slow.UsualTTFT > slow.Curve.Mean() {
		t.Errorf("the usual TTFT is %d before and %d during the slowdown to %d", usual.UsualTTFT, slow.UsualTTFT, slow.Curve.Mean())
	}
	r.wait(2*time.Minute + time.Second)
	if got := r.status().Curve; got != (regions.TTFTCurve{}) {
		t.Errorf("a brief slowdown is still reported after two minutes without requests: %v", got)
	}
}

func TestTwoTrialsEndASlowdown(t *testing.T) {
	r, rng := newRegion(t, "a=llama:8"), rand.New(rand.NewPCG(9, 10))
	r.streamFor(2*time.Minute, rng, 4000, 1)
	usual := r.status().Curve
	r.streamFor(time.Minute, rng, 4000, 6)
	for _, want := range []bool{false, true} {
		r.wait(20 * time.Second)
		r.serve(4000, 120*time.Millisecond)
		r.wait(time.Second)
		if got := r.status().Curve; (got == usual) != want {
			t.Errorf("the curve is %v, and usually %v; want equal: %v", got, usual, want)
		}
	}
}

func TestColdCacheIsNotSlow(t *testing.T) {
	// curve serves prompts of 40,000 bytes, of which the first 37,000 are one of a number of system prompts.
	curve := func(systemPrompts int) regions.TTFTCurve {
		r := newRegion(t, "a=llama:8")
		for i := range 100 {
			var h prefix.Hasher
			fmt.Fprintf(&h, "%-37000d%-3000d", i%systemPrompts, i)
			ttft := 75 * time.Millisecond
			if i < systemPrompts {
				ttft = time.Second
			}
			l := r.start(regions.Request{Streams: true, PromptBytes: 40_000, Blocks: h.Blocks()})
			l.RecordFirstToken(r.now, ttft, 40_000)
			l.Done(r.now, regions.Outcome{End: regions.EndServed})
			r.wait(250 * time.Millisecond)
		}
		return r.status().Curve
	}
	cold, warm := curve(100), curve(1)
	if own, theirs := cold.Versus(&warm); cold.Mean() != 1_000_000 || warm.Mean() != 75_000 || 2*own > 3*theirs {
		t.Errorf("the cold region has the curve %v and the warm one %v", cold, warm)
	}
}

// A cache hit that the agent does not know of looks like a very fast response to a long prompt.
func TestCacheHitsAreNoChangeOfSpeed(t *testing.T) {
	r, rng := newRegion(t, "a=llama:8"), rand.New(rand.NewPCG(7, 8))
	var fastest, slowest regions.Micros = math.MaxInt64, 0
	for range 4000 {
		ttft := 800 * time.Millisecond
		if rng.IntN(2) == 0 {
			ttft = 50 * time.Millisecond
		}
		r.serve(40_000, ttft)
		r.wait(500 * time.Millisecond)
		if curve := r.status().Curve; curve.Mean() > 0 {
			fastest, slowest = min(fastest, curve.Mean()), max(slowest, curve.Mean())
		}
	}
	if slowest == 0 || slowest > 2*fastest {
		t.Errorf("the curve ranges from %d to %d µs", fastest, slowest)
	}
}

func TestLongPromptsDoNotRaiseTheCurve(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	short := newRegion(t, "a=llama:8")
	short.streamFor(time.Minute, rng, 2000, 1)
	for _, median := range []float64{4000, 8000, 16_000, 200_000} {
		long := newRegion(t, "a=llama:8")
		long.streamFor(time.Minute, rng, median, 1)
		if got := ratio(long.status().Curve, short.status().Curve); got > 1.5 {
			t.Errorf("with prompts of %g bytes, an equal pod seems %.1f times slower", median, got)
		}
	}
}

func TestLateTokensCountBeforeTheyArrive(t *testing.T) {
	r := newRegion(t, "a=llama:64")
	r.streamFor(time.Minute, rand.New(rand.NewPCG(5, 6)), 4000, 1)
	usual := r.status().Curve
	for range 8 {
		r.start(regions.Request{Streams: true, PromptBytes: 4000}).Progress().Mark()
		r.wait(2 * time.Second)
	}
	if got := ratio(r.status().Curve, usual); got < 5 {
		t.Errorf("the curve is %.1f times slower while no first token comes, want at least 5", got)
	}
}

func TestDelayOfConcurrentStreamsCounts(t *testing.T) {
	// after returns the change in the curve once streams have started in groups of eight, each waiting for
	// delay plus the prompts of those before it.
	after := func(delay time.Duration) float64 {
		const usualTTFT = 120 * time.Millisecond
		r := newRegion(t, "a=llama:64")
		r.streamFor(2*time.Minute, rand.New(rand.NewPCG(7, 8)), 4000, 1)
		usual := r.status().Curve
		for range 20 {
			var group []*pool.Lease
			for range 8 {
				group = append(group, r.start(regions.Request{Streams: true, PromptBytes: 4000}))
			}
			for i, l := range group {
				if i > 3 {
					r.wait(250 * time.Millisecond) // so that the later streams are the ones sampled
				}
				l.RecordFirstToken(r.now, delay+time.Duration(i+1)*usualTTFT, 4000)
				l.Done(r.now, regions.Outcome{End: regions.EndServed, Took: time.Second, Parts: true})
			}
		}
		return ratio(r.status().Curve, usual)
	}
	if got := after(0); got > 1.5 {
		t.Errorf("a pod that reads prompts in turn seems %.1f times slower", got)
	}
	if got := after(3 * time.Second); got < 15 {
		t.Errorf("with a delay of 25 times the usual TTFT, the pod seems %.1f times slower", got)
	}
}

func TestShortPromptsThatStartTogetherAreNoFasterPod(t *testing.T) {
	const usualTTFT = 120 * time.Millisecond
	r := newRegion(t, "a=llama:64")
	r.streamFor(2*time.Minute, rand.New(rand.NewPCG(7, 8)), 4000, 1)
	usual := r.status().Curve
	for range 40 {
		var group []*pool.Lease
		for range 8 {
			group = append(group, r.start(regions.Request{Streams: true, PromptBytes: 4000}))
		}
		for _, l := range slices.Backward(group) { // so that the last stream is the one sampled
			l.RecordFirstToken(r.now, usualTTFT, 4000)
			l.Done(r.now, regions.Outcome{End: regions.EndServed, Took: time.Second, Parts: true})
		}
		r.wait(250 * time.Millisecond)
	}
	if got := ratio(r.status().Curve, usual); got < 0.7 {
		t.Errorf("the pod seems to take %.2f of its usual time", got)
	}
}

// Two senders flood the region with prompts that take longer or shorter than their size suggests, while the others
// send a request a second.
func TestSpeedResistsTwoSenders(t *testing.T) {
	const usualTTFT, size = 100 * time.Millisecond, 4000
	for name, c := range map[string]struct {
		others, bytes int
		flood, rest   time.Duration
		want          regions.Micros
	}{
		"slow":                 {1, size, time.Second, usualTTFT, 100_000},
		"slow at another size": {1, size / 10, time.Second, usualTTFT, 100_000},
		"slow among many":      {8, size, time.Second, usualTTFT, 100_000},
		"fast":                 {3, size, time.Millisecond, usualTTFT, 100_000},
		"slow for everyone":    {1, size, time.Second, time.Second, 1_000_000},
	} {
		r := newRegion(t, "a=llama:8")
		serve := func(key string, bytes int, ttft time.Duration) {
			l := r.start(regions.Request{Key: key, Streams: true, PromptBytes: bytes})
			l.RecordFirstToken(r.now, ttft, bytes)
			l.Done(r.now, regions.Outcome{End: regions.EndServed})
		}
		for i := range 20 {
			serve(fmt.Sprint(i%c.others), size, usualTTFT)
			r.wait(time.Second)
		}
		for i := range 400 {
			serve("bad", c.bytes, c.flood)
			serve("worse", c.bytes, c.flood)
			if i%4 == 0 {
				serve(fmt.Sprint(i/4%c.others), size, c.rest)
			}
			r.wait(250 * time.Millisecond)
			if curve := r.status().Curve; i >= 40 && curve.Mean() != c.want {
				t.Fatalf("%s: after %d s the curve is %v, want %d µs", name, i/4, curve, c.want)
			}
		}
	}
}
