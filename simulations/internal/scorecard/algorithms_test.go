package scorecard

import (
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
)

const defaultAlgorithm = "least-connections"

// trial compares balancing algorithms on pods whose slots are configured.
type trial struct {
	pods, slots, gateways int
	slow                  int     // the number of pods that are 16 times slower
	load                  float64 // share of the capacity that the pods would have if none were slow
	lasts                 time.Duration
	// prepare, if set, changes the run before its gateways start. It may add calls.
	prepare func(r *run, s *script)
}

func sixteenPods(load float64, lasts time.Duration) trial {
	return trial{pods: 16, slots: 8, gateways: 1, load: load, lasts: lasts}
}

func (c trial) run(algorithm string, seed uint64) *run {
	r := newRun(Workload{
		Seed: seed, Engine: Continuous, Tells: TellsNothing, Cache: NoCache, Slots: slices.Repeat([]int{c.slots}, c.pods), KVPerSlot: 4000,
		Step: 100 * time.Millisecond, Distance: time.Millisecond, Models: 1, Event: NoEvent, Gateways: c.gateways,
		Sizes: HeavyTailed, Tokens: 50, Streamed: 1, Arrivals: Random, Load: c.load, Lasts: c.lasts, Clients: OneKey,
	})
	for _, p := range r.pods[c.pods-c.slow:] {
		p.Slow(16)
	}
	r.options.Balance = algorithm
	rng := rand.New(rand.NewPCG(seed, 3))
	s := r.script(rng, r.capacity())
	for i := range s.calls {
		s.calls[i].session = 1 + rng.IntN(200)
	}
	if c.prepare != nil {
		c.prepare(r, &s)
	}
	r.addProxies(TrueSlots)
	for r.start(s, NoEvent); r.open > 0; {
		r.pass(time.Second)
	}
	return r
}

// tail holds quantiles of the time to first token, and the slow pods' share of the requests.
type tail struct {
	p50, p99, p999 time.Duration
	slowShare      float64
}

// measure combines two seeds. It leaves out the first quarter of each run.
func (c trial) measure(t *testing.T, algorithm string) tail {
	var waits []time.Duration
	slow := 0
	for seed := range uint64(2) {
		warm := c
		warm.prepare = func(r *run, s *script) {
			r.clock.At(c.lasts/4, func() { slow -= r.slowJobs() })
			if c.prepare != nil {
				c.prepare(r, s)
			}
		}
		r := warm.run(algorithm, 1+seed)
		slow += r.slowJobs()
		for _, o := range r.outcomes {
			switch {
			case o.at < c.lasts/4:
			case o.failed:
				waits = append(waits, math.MaxInt64/100)
			default:
				waits = append(waits, o.first)
			}
		}
	}
	slices.Sort(waits)
	n := len(waits)
	got := tail{waits[n/2], waits[n*99/100], waits[n*999/1000], float64(slow) / float64(n)}
	t.Logf("%-18s p50 %5.2f s, p99 %6.2f s, p99.9 %6.2f s; %.2f%% of %d requests on slow pods",
		algorithm, got.p50.Seconds(), got.p99.Seconds(), got.p999.Seconds(), 100*got.slowShare, n)
	return got
}

func (r *run) slowJobs() (n int) {
	for _, p := range r.pods {
		if p.Slowdown() > 1 {
			n += p.Counters().Received
		}
	}
	return n
}

// overfill returns the sum of the most requests that each pod has had beyond its slots.
func (r *run) overfill() (n int) {
	for _, p := range r.pods {
		n += max(0, p.Counters().Peak-p.slots)
	}
	return n
}

func TestAlgorithmsWithSlowPods(t *testing.T) {
	for name, load := range map[string]float64{"80% of nominal capacity": 0.8, "80% of actual capacity": 0.8 * (14 + 2.0/16) / 16} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := sixteenPods(load, 10*time.Minute)
			c.slow = 2
			all := map[string]tail{}
			for _, algorithm := range balance.Names() {
				all[algorithm] = c.measure(t, algorithm)
			}
			got := all[defaultAlgorithm]
			for algorithm, other := range all {
				if got.p99 > other.p99*13/10 || got.p999 > other.p999*13/10 {
					t.Errorf("the default's tail is over 1.3 times that of %s", algorithm)
				}
			}
			if got.slowShare > 0.003 {
				t.Error("the default sends over 0.3% of the requests to slow pods")
			}
			t.Log("without outlier detection:")
			c.prepare = func(r *run, _ *script) {
				r.options.TunePool = func(o *pool.Options) { o.PassOver, o.Outlier.Errors = 0, 0 }
			}
			if blind := c.measure(t, "round-robin"); blind.p999 < got.p999*3/2 {
				t.Error("the slow pods do not dominate that tail, so the trial shows nothing")
			}
		})
	}
}

func TestAlgorithmsWithEqualPods(t *testing.T) {
	c := sixteenPods(0.8, time.Minute)
	for _, algorithm := range balance.Names() {
		if got := c.measure(t, algorithm); got.p50 > 500*time.Millisecond || got.p999 > time.Hour {
			t.Errorf("%s: want a median of at most 0.5 s, and no failures", algorithm)
		}
		if n := c.run(algorithm, 1).overfill(); n > 0 {
			t.Errorf("%s: %d requests beyond the slots", algorithm, n)
		}
	}
}

func TestAlgorithmsAreDeterministic(t *testing.T) {
	c := sixteenPods(0.8, time.Minute)
	c.slow = 2
	for _, algorithm := range balance.Names() {
		if !reflect.DeepEqual(c.run(algorithm, 3).outcomes, c.run(algorithm, 3).outcomes) {
			t.Errorf("%s: two runs of one seed differ", algorithm)
		}
	}
}

// A model scales from 0 to 30 pods under the load of 15. One pod is ready 30 s before the others.
func TestFirstReadyPodIsNotOverloaded(t *testing.T) {
	const allReady = 70 * time.Second
	c := trial{pods: 30, slots: 8, gateways: 1, load: 0.5, lasts: 2 * time.Minute, prepare: func(r *run, _ *script) {
		for i, p := range r.pods {
			ready := 40*time.Second + time.Duration(i)*time.Second
			if i == 0 {
				ready = 10 * time.Second
			}
			p.listed = false
			r.clock.At(ready, func() {
				p.listed = true
				r.announcePods()
			})
		}
	}}
	for _, algorithm := range balance.Names() {
		r := c.run(algorithm, 1)
		for _, p := range r.pods {
			if p.Counters().Peak == 0 || p.Counters().Peak > p.slots {
				t.Errorf("%s: pod %s had up to %d requests on %d slots", algorithm, p.id, p.Counters().Peak, p.slots)
			}
		}
		if slices.ContainsFunc(r.outcomes, func(o outcome) bool { return o.failed && o.at > allReady }) {
			t.Errorf("%s: requests failed although all pods were ready", algorithm)
		}
	}
}

// Two gateways get 500 requests in 100 ms. They are alike, because pods are also balanced by the size of prompts.
func TestBurstAtTwoGateways(t *testing.T) {
	const burst, at, within = 500, 20 * time.Second, 100 * time.Millisecond
	for seed := range uint64(10) {
		var loads []int
		trial{pods: 16, slots: 64, gateways: 2, load: 0.05, lasts: at, prepare: func(r *run, s *script) {
			for range burst {
				s.calls = append(s.calls, call{at: at + time.Duration(r.rng.Int64N(int64(within))), prompt: 200, tokens: 50, streamed: true})
			}
			r.clock.At(at+within+2*r.Distance, func() {
				for _, p := range r.pods {
					loads = append(loads, p.Load())
				}
			})
		}}.run(defaultAlgorithm, seed)
		sum := 0
		for _, n := range loads {
			sum += n
		}
		if sum < burst || slices.Max(loads)*2*len(loads) > 3*sum {
			t.Errorf("seed %d: the pods have %v requests; want the whole burst, and none with over 1.5 times the mean", seed, loads)
		}
	}
}

func TestLoadReportsKeepGatewaysOffFullPods(t *testing.T) {
	overfill := func(isolated bool) (n int) {
		c := sixteenPods(0.96, 4*time.Minute)
		c.gateways, c.prepare = 2, func(r *run, _ *script) { r.options.Isolated = isolated }
		for seed := range uint64(4) {
			n += c.run(defaultAlgorithm, seed).overfill()
		}
		return n
	}
	if with, without := overfill(false), overfill(true); 3*with > without || without == 0 {
		t.Errorf("%d requests beyond the slots with reports, %d without", with, without)
	}
}
