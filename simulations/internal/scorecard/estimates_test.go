package scorecard

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// batchOf describes calls that workers send one after another.
type batchOf struct {
	workers, calls, tokens int
	sigma                  float64
	streamed               bool
}

// runBatch sends the calls. It returns the first pod's sorted loads from when the given share of them has ended.
func (r *run) runBatch(b batchOf, from float64) (loads []int) {
	s, rng := script{workers: b.workers}, rand.New(rand.NewPCG(r.Seed, 4))
	for range b.calls {
		tokens := float64(b.tokens) * math.Exp(b.sigma*min(2, rng.NormFloat64()))
		s.calls = append(s.calls, call{at: time.Duration(len(s.calls)) * ms, prompt: 10, tokens: max(1, int(tokens)), streamed: b.streamed})
	}
	for r.start(s, NoEvent); r.open > 0; r.pass(97 * ms) {
		if r.open > b.workers && float64(r.open) <= (1-from)*float64(b.calls) {
			loads = append(loads, r.pods[0].Load())
		}
	}
	slices.Sort(loads)
	return loads
}

func TestFullPodIsFound(t *testing.T) {
	for name, c := range map[string]struct {
		pod      Workload
		load     batchOf
		mostLoad int
	}{
		"one slot":                  {plain(t, Continuous, TellsNothing, 1), batchOf{workers: 12}, 4},
		"one slot, streamed":        {plain(t, Continuous, TellsNothing, 1), batchOf{workers: 12, sigma: 1, streamed: true}, 5},
		"one slot, varying lengths": {plain(t, Continuous, TellsNothing, 1), batchOf{workers: 26, sigma: 1}, 8},
		"16 slots":                  {plain(t, Instances, TellsNothing, 16), batchOf{workers: 120}, 40},
		"batches":                   {plain(t, Batches, TellsNothing, 16), batchOf{workers: 120}, 40},
		"configured batches":        {plain(t, Batches, TellsConfig, 16), batchOf{workers: 120}, 40},
		"Triton's queue":            {plain(t, Batches, TellsGauges, 16), batchOf{workers: 120}, 40},
		"gauges":                    {plain(t, Continuous, TellsGauges, 16), batchOf{workers: 120, sigma: 1}, 20},
	} {
		c.load.tokens, c.load.calls = 50, 40*c.load.workers
		if c.pod.Engine == Batches {
			c.pod.Distance = 0 // calls that overtake each other on the way seem to run side by side
		}
		for c.pod.Seed = range uint64(3) {
			if loads := begin(c.pod).runBatch(c.load, 0); loads[len(loads)/2] > c.mostLoad {
				t.Errorf("%s, seed %d: the median load is %d", name, c.pod.Seed, loads[len(loads)/2])
			}
		}
	}
}

func TestLongerCallsAreNoSignOfAFullPod(t *testing.T) {
	for _, tells := range []Disclosure{TellsNothing, TellsGauges} {
		for _, b := range []batchOf{{}, {sigma: 1}, {streamed: true}} {
			r := begin(plain(t, Continuous, tells, 256))
			r.runBatch(batchOf{workers: 1, calls: 5, tokens: 3}, 0)
			b.workers, b.calls, b.tokens = 200, 1000, 50
			r.runBatch(b, 0)
			b.tokens *= 5
			loads := r.runBatch(b, 0)
			if info := r.site.Pool(0).Pods()[0]; loads[len(loads)/10] < 190 || info.Slots < 200 || !info.Unproven {
				t.Errorf("%s, %+v: the pod held %d; %+v", tells, b, loads[len(loads)/10], info)
			}
		}
	}
}

// A request to a distant pod spends most of its time on the way, so the configured batch does not fill the pod.
func TestUnderstatedBatchIsCorrected(t *testing.T) {
	for _, tells := range []Disclosure{TellsConfig, TellsGauges} {
		w := plain(t, Instances, tells, 1)
		w.Step, w.Distance = 10*ms, 180*ms
		took := func(policy Policy) time.Duration {
			r := newRun(w)
			r.addProxies(policy)
			r.runBatch(batchOf{workers: 40, calls: 3000, tokens: w.Tokens}, 0)
			return r.clock.Now()
		}
		if got, want := took(Untuned), took(LeastConnections); got > want*11/10 {
			t.Errorf("%s: took %v, and %v with least connections", tells, got, want)
		}
	}
}

func TestQueueInAPodIsNoSlowdown(t *testing.T) {
	for _, tells := range []Disclosure{TellsNothing, TellsGauges} {
		w := plain(t, Continuous, tells, 8)
		w.Step = 2 * ms // a full batch then hardly delays a first token
		r := begin(w)
		r.runBatch(batchOf{workers: 2, calls: 30, tokens: 500, streamed: true}, 0)
		r.runBatch(batchOf{workers: 40, calls: 40, tokens: 5000, sigma: 0.5, streamed: true}, 0)
		if status := r.site.Pool(0).Models(r.clock.Time(), nil)[0]; status.StartSpeed.Usual != 0 || status.Speed.Usual != 0 || !status.StartSpeed.IsKnown() {
			t.Errorf("%s: the speeds are %+v and %+v", tells, status.Speed, status.StartSpeed)
		}
	}
}

// A job queues inside a pod without metrics until its limit is found. That must not delay the copies of later requests,
// and a pod that runs a whole job at once must not get them early.
func TestQueueInAPodIsNotTheUsualWait(t *testing.T) {
	const length = 3 * time.Second
	for name, c := range map[string]struct {
		pod   Workload
		sigma float64
	}{
		"one slot":                  {plain(t, Instances, TellsNothing, 1), 0},
		"one slot, varying lengths": {plain(t, Instances, TellsNothing, 1), 0.5},
		"four slots":                {plain(t, Instances, TellsNothing, 4), 0},
		"batches":                   {plain(t, Batches, TellsNothing, 8), 0},
		"no queue":                  {plain(t, Instances, TellsNothing, 256), 0},
		"no queue, varying lengths": {plain(t, Instances, TellsNothing, 256), 0.5},
	} {
		c.pod.Distance = 0
		r := begin(c.pod)
		r.runBatch(batchOf{workers: 40, calls: 50, tokens: 150, sigma: c.sigma}, 0)
		lease, _ := r.site.Pool(0).Claim(r.clock.Time(), r.request(call{}).Request)
		if usual := lease.UsualWait(r.clock.Time(), 1000, false); usual < length/2 || usual > length*3/2 {
			t.Errorf("%s: the usual wait is %v, want about %v", name, usual, length)
		}
	}
}

// runLowJob sends a long job of low priority after a single user.
func (r *run) runLowJob(b batchOf) (loads []int) {
	r.Clients = LowJob
	for _, p := range r.pods {
		p.Distance = 0
	}
	r.send(1, call{prompt: 10, tokens: 10, chat: true})
	b.workers, b.calls, b.tokens = 5*r.totalSlots(), 50*r.totalSlots(), 150
	return r.runBatch(b, 0.6)
}

func TestLowJobLeavesAReserve(t *testing.T) {
	for slots, least := range map[int]int{4: 3, 16: 11, 64: 45} {
		for _, w := range []Workload{
			plain(t, Continuous, TellsNothing, slots), plain(t, Continuous, TellsGauges, slots),
			plain(t, Instances, TellsConfig, slots), plain(t, Instances, TellsGauges, slots),
		} {
			for _, b := range []batchOf{{}, {sigma: 0.2}, {sigma: 0.4}, {sigma: 0.8}, {streamed: true}, {sigma: 0.8, streamed: true}} {
				if b.streamed && !w.Engine.generates() {
					continue
				}
				least := least
				if w.Tells == TellsNothing && !b.streamed {
					least = slots / 2 // latency alone gives a rough estimate
				}
				loads := begin(w).runLowJob(b)
				if median, p95 := loads[len(loads)/2], loads[len(loads)*95/100]; median < least || p95 >= slots {
					t.Errorf("%s, %s, %+v: median load %d, p95 %d; want from %d to %d", w.Engine, w.Tells, b, median, p95, least, slots-1)
				}
			}
		}
	}
}

func TestSmallLowShareDoesNotFreezeTheEstimate(t *testing.T) {
	r := begin(plain(t, Continuous, TellsGauges, 64))
	r.site.Pool(0).SetLowShare(250)
	if loads := r.runLowJob(batchOf{sigma: 0.5}); loads[len(loads)/2] != 16 {
		t.Errorf("median load %d, want 16", loads[len(loads)/2])
	}
}

// A proof outlasts a quiet period and a restart, but not a pod that has become smaller or larger.
func TestProofLastsUntilItIsContradicted(t *testing.T) {
	for _, tells := range []Disclosure{TellsGauges, TellsNothing} {
		var saved []byte
		before := 0
		for _, slots := range []int{16, 6, 40} {
			r := begin(plain(t, Continuous, tells, slots))
			pool := r.site.Pool(0)
			if saved != nil {
				if err := pool.RestoreProofs(saved); err != nil {
					t.Fatal(err)
				}
				r.announcePods()
			}
			if info := pool.Pods()[0]; info.Proven != before || info.Unproven != (before == 0) {
				t.Errorf("%s: %+v at the start, want %d proven", tells, info, before)
			}
			r.runBatch(batchOf{workers: 3 * slots, calls: 10 * slots, tokens: 200, sigma: 0.3, streamed: true}, 0)
			r.pass(20 * time.Minute)
			info := pool.Pods()[0]
			if info.Proven > slots || info.Proven < slots*7/8 || info.Unproven || info.Slots != info.Proven {
				t.Errorf("%s, %d slots: %+v", tells, slots, info)
			}
			saved, before = pool.Proofs(), info.Proven
		}
	}
}
