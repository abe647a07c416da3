package pool_test

import (
	"flag"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/racetest"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

var paritySeeds = flag.Uint64("parity-seeds", 100, "the number of workloads that TestUntunedPoolKeepsUp generates")

func oneOf[T any](rng *rand.Rand, values ...T) T { return values[rng.IntN(len(values))] }

func drawWorkload(seed uint64) (engines []engineSpec, phases []phase) {
	const ms = time.Millisecond
	rng := rand.New(rand.NewPCG(seed, 0))
	e := engineSpec{Slots: oneOf(rng, 1, 2, 4, 16, 64, 256), Distance: oneOf(rng, 0, 2*ms, 30*ms), Batches: rng.IntN(3) == 0}
	if e.Batches {
		e.Tells = oneOf(rng, tellsNothing, tellsConfig, tellsPending)
	} else {
		e.Tells, e.Slowdown, e.Prefill = oneOf(rng, tellsNothing, tellsGauges), oneOf(rng, 0, 1, 3.0), oneOf(rng, 0, 20*ms, 200*ms)
	}
	engines = slices.Repeat([]engineSpec{e}, 1+rng.IntN(3))
	if rng.IntN(4) == 0 {
		engines[0].Slots = max(1, e.Slots/4)
	}
	for range 1 + rng.IntN(3) {
		p := phase{Clients: 1 + rng.IntN(len(engines)*min(400, e.Slots*oneOf(rng, 1, 3, 12))), Length: oneOf(rng, 50*ms, 500*ms, 3000*ms)}
		p.Requests = 100 + p.Clients*oneOf(rng, 1, 4, 10)
		if !e.Batches {
			p.Sigma, p.Streamed = oneOf(rng, 0, 0.2, 0.8), rng.IntN(2) == 0
		}
		phases = append(phases, p)
	}
	return engines, phases
}

// TestUntunedPoolKeepsUp checks that no limit that the pool finds leaves engines idle, also when the workload changes.
func TestUntunedPoolKeepsUp(t *testing.T) {
	racetest.SkipSlow(t, "it simulates a long load in one goroutine")
	for seed := range *paritySeeds {
		engines, phases := drawWorkload(seed)
		pooled, plain := newLoadSim(seed, engines...), newLoadSim(seed, engines...)
		plain.pool = nil
		if got, want := pooled.run(phases...), plain.run(phases...); got > want*11/10 {
			t.Errorf("seed %d: took %v, and %v with least connections; engines %+v; load %+v", seed, got, want, engines, phases)
		}
	}
}

// TestFullPodIsFound checks that the queue moves from a pod without metrics to the gateway, and stays there.
func TestFullPodIsFound(t *testing.T) {
	racetest.SkipSlow(t, "it simulates a long load in one goroutine")
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		engine   engineSpec
		load     phase
		within   time.Duration
		mostLoad int
	}{
		"one slot":                          {engineSpec{Slots: 1}, phase{Clients: 12}, 6 * time.Second, 4},
		"one slot, streamed":                {engineSpec{Slots: 1}, phase{Clients: 12, Sigma: 1, Streamed: true}, 6 * time.Second, 5},
		"one slot, varying lengths":         {engineSpec{Slots: 1}, phase{Clients: 26, Sigma: 1}, 20 * time.Second, 8},
		"a burst that arrives out of order": {engineSpec{Slots: 1, Distance: 5 * ms}, phase{Clients: 26}, 52 * time.Second, 4},
		"16 slots":                          {engineSpec{Slots: 16}, phase{Clients: 120}, 6 * time.Second, 40},
		"batches":                           {engineSpec{Slots: 16, Batches: true}, phase{Clients: 120}, 6 * time.Second, 40},
		"configured batches":                {engineSpec{Slots: 16, Batches: true, Tells: tellsConfig}, phase{Clients: 120}, simStep, 40},
		"Triton's queue":                    {engineSpec{Slots: 16, Batches: true, Tells: tellsPending}, phase{Clients: 120}, simStep, 40},
		"gauges":                            {engineSpec{Slots: 16, Tells: tellsGauges}, phase{Clients: 120, Sigma: 1}, 3 * time.Second, 20},
	} {
		c.load.Length, c.load.Requests = time.Second, 20*c.load.Clients
		for seed := range uint64(3) {
			s := newLoadSim(seed, c.engine)
			s.run(c.load)
			slices.Sort(s.loads)
			if usual := s.loads[len(s.loads)/2]; s.firstHeld == 0 || s.firstHeld > c.within || usual > c.mostLoad {
				t.Errorf("%s, seed %d: found after %v, with a median load of %d", name, seed, s.firstHeld, usual)
			}
		}
	}
}

func TestNothingIsHeldBackWithoutEvidence(t *testing.T) {
	for _, tells := range []disclosure{tellsNothing, tellsGauges} {
		for _, p := range []phase{{}, {Sigma: 1}, {Streamed: true}} {
			s := newLoadSim(1, engineSpec{Slots: 256, Slowdown: 1, Tells: tells})
			p.Clients, p.Requests, p.Length = 200, 1000, time.Second
			warmUp, slower := phase{Clients: 1, Requests: 5, Length: 50 * time.Millisecond}, p
			slower.Length *= 5
			if s.run(warmUp, p, slower); s.firstHeld > 0 || s.pool.Estimate("p0", "llama") < 200 {
				t.Errorf("%v, %+v: held back after %v; %s", tells, p, s.firstHeld, show(s.pool))
			}
		}
	}
}

// A request to a distant pod spends most of its time on the way, so the configured batch does not fill the pod.
func TestUnderstatedBatchIsCorrected(t *testing.T) {
	for _, tells := range []disclosure{tellsConfig, tellsPending} {
		far := engineSpec{Slots: 1, Distance: 300 * time.Millisecond, Tells: tells}
		pooled, plain := newLoadSim(1, far), newLoadSim(1, far)
		plain.pool = nil
		job := phase{Clients: 40, Requests: 3000, Length: simStep}
		if got, want := pooled.run(job), plain.run(job); got > want*11/10 {
			t.Errorf("%v: took %v, and %v with least connections", tells, got, want)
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
	queues := map[regions.PodID][]running{}
	offerJob := func() {
		for range 100 {
			now = now.Add(8 * time.Millisecond)
			if l, _ := p.Claim(now, regions.Request{Model: "llama"}); l != nil {
				queues[l.Pod().ID] = append(queues[l.Pod().ID], running{l, now})
			}
		}
	}
	offerJob()
	queues["b"] = slices.Concat(queues["b"][:1], queues["b"][48:], queues["b"][1:48])
	for i := range 50 {
		now = epoch.Add(time.Duration(i+1) * time.Second)
		for _, pod := range []regions.PodID{"a", "b"} {
			r := queues[pod][i]
			r.lease.Done(now, regions.Outcome{End: regions.EndServed, TTFT: now.Sub(r.sent), Took: now.Sub(r.sent)})
		}
	}
	clear(queues)
	offerJob()
	if a, b := len(queues["a"]), len(queues["b"]); b > 2*a || a > 2*b {
		t.Errorf("the pods got %d and %d requests", a, b)
	}
}
