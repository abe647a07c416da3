package scorecard

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
)

const ms = time.Millisecond

// plain returns a workload of similar unstreamed calls, which take a second on a full pod.
func plain(t *testing.T, engine Engine, tells Disclosure, slots ...int) Workload {
	slowtest.SkipSlow(t, "it simulates a long load in one goroutine")
	w := Workload{
		Seed: 1, Engine: engine, Tells: tells, Slots: slots, KVPerSlot: 4000, Step: 20 * ms, Distance: ms, Models: 1,
		Event: NoEvent, Sizes: Alike, Tokens: 50, Arrivals: Random, Load: 0.5, Clients: OneKey, Gateways: 1,
	}
	if !engine.generates() {
		w.Step = time.Second
	}
	return w
}

func begin(w Workload) *run { return beginWith(w, Untuned) }

func beginWith(w Workload, policy Policy) *run {
	r := newRun(w)
	r.addProxies(policy)
	r.pass(time.Second)
	return r
}

// repeat calls do at intervals.
func (r *run) repeat(every time.Duration, do func()) {
	r.clock.Every(r.clock.Now()+every, every, func() bool {
		do()
		return true
	})
}

// send sends so many calls at once.
func (r *run) send(count int, c call) {
	r.start(script{calls: slices.Repeat([]call{c}, count)}, NoEvent)
}

func (r *run) finish() map[string]figures {
	for r.open > 0 {
		r.pass(time.Second)
	}
	return r.classes()
}

func TestShortChatsRunBesideALongContext(t *testing.T) {
	for _, policy := range []Policy{Untuned, TrueSlots} {
		for _, percent := range []int{55, 80} {
			r := beginWith(plain(t, Continuous, TellsGauges, 25), policy)
			r.send(1, call{prompt: 1000 * percent, tokens: 5000, streamed: true})
			r.pass(20 * time.Second)
			r.send(8, call{prompt: 200, tokens: 100, streamed: true, chat: true})
			if first := r.finish()[chatClass].meanFirst(); first > 400*ms {
				t.Errorf("%s: with %d%% of the cache taken, chats start after %v", policy, percent, first)
			}
		}
	}
}

func TestFirstBurstWaitsInTheGateway(t *testing.T) {
	for _, w := range []Workload{
		plain(t, OnDemand, TellsKind, 1, 1),
		plain(t, Continuous, TellsGauges, 16, 16),
		plain(t, Continuous, TellsKind, 16, 16),
		plain(t, Instances, TellsConfig, 2, 2),
	} {
		r := begin(w)
		r.send(40*w.totalSlots(), call{prompt: 50, tokens: 50, streamed: w.Engine == Continuous && w.Tells == TellsKind})
		r.pass(3 * time.Second)
		r.send(1, call{prompt: 50, tokens: 1, chat: true})
		if took := r.finish()[chatClass].mean(); took > 5*time.Second {
			t.Errorf("%v: another key's chat takes %v behind 40 s of work", w, took)
		}
	}
}

func TestLargeEngineFillsAtOnce(t *testing.T) {
	for _, tells := range []Disclosure{TellsGauges, TellsKind, TellsNothing} {
		for _, streamed := range []bool{false, true} {
			r := begin(plain(t, Continuous, tells, 256))
			r.send(256, call{prompt: 10, tokens: 2000, streamed: streamed})
			if r.pass(time.Second); r.pods[0].Load() < 256 {
				t.Errorf("%s, streamed %t: the pod has %d requests after a second", tells, streamed, r.pods[0].Load())
			}
		}
	}
}

func TestJobIsSharedWithAPodThatReadsAPrompt(t *testing.T) {
	r := begin(plain(t, Continuous, TellsConfig, 256, 256))
	r.send(1, call{prompt: 20000, tokens: 20, streamed: true})
	r.pass(500 * ms)
	r.send(160, call{prompt: 60, tokens: 500})
	r.pass(500 * ms)
	if a, b := r.pods[0].Load(), r.pods[1].Load(); a > 2*b || b > 2*a {
		t.Errorf("the pods have %d and %d calls", a, b)
	}
}

func TestClientsThatTimeOutGetAnswersInOverload(t *testing.T) {
	for _, w := range []Workload{
		plain(t, Continuous, TellsGauges, 8, 8),
		plain(t, Continuous, TellsNothing, 8, 8),
		plain(t, OnDemand, TellsKind, 1, 1),
		plain(t, Instances, TellsGauges, 2, 2),
	} {
		w.Step *= 6
		w.Load, w.Timeout, w.Lasts = 2, 45*time.Second, 6*time.Minute
		for _, w.Sizes = range []Sizes{Alike, HeavyTailed} {
			for _, w.StatesTimeout = range []bool{false, true} {
				const from = 2 * time.Minute
				answers := 0.0
				for _, o := range simulate(w, Untuned).outcomes {
					if end := o.at + o.took; !o.failed && end > from && end < w.Lasts {
						answers++
					}
				}
				if share := answers / (w.Lasts - from).Seconds() / w.capacity(); share < 0.7 {
					t.Errorf("%v, stated %t: clients get %.0f%% of the capacity", w, w.StatesTimeout, 100*share)
				}
			}
		}
	}
}

func TestLoadedModelIsPreferred(t *testing.T) {
	for _, pods := range []int{3, 4, 8} {
		w := plain(t, OnDemand, TellsKind, slices.Repeat([]int{1}, pods)...)
		w.Models, w.ModelLoad, w.Streamed, w.Load = 3, 4*time.Second, 1, 0.15
		ours, theirs := simulate(w, Untuned).classes()[allOfJob], simulate(w, LeastConnections).classes()[allOfJob]
		if ours.meanFirst() > theirs.meanFirst()/3 {
			t.Errorf("%d pods: first tokens after %v, against %v", pods, ours.meanFirst(), theirs.meanFirst())
		}
	}
}

func TestLongReasoningIsRarelyCopied(t *testing.T) {
	for seed := range uint64(6) {
		r, rng := begin(plain(t, OnDemand, TellsKind, 1, 1, 1)), rand.New(rand.NewPCG(seed, 0))
		calls := make([]call, 60)
		for i := range calls {
			calls[i] = call{prompt: 100, tokens: oneOf(rng, 50, 50, 50, 100, 100, 100, 200, 4000)}
		}
		r.start(script{calls: calls, workers: 2}, NoEvent)
		if r.finish(); float64(r.needless) > maxNeedless*float64(r.work()) {
			t.Errorf("seed %d: copies made %d of %d tokens", seed, r.needless, r.work())
		}
	}
}

func TestModelsTakeTurnsOnOneServer(t *testing.T) {
	w := plain(t, OnDemand, TellsKind, 1)
	w.Models, w.ModelLoad = 3, 2*time.Second
	for _, policy := range []Policy{Untuned, TrueSlots} {
		r := beginWith(w, policy)
		r.send(100, call{model: 0, prompt: 10, tokens: 50})
		r.send(100, call{model: 1, prompt: 10, tokens: 50})
		r.pass(time.Minute)
		r.send(1, call{model: 2, prompt: 10, tokens: 50, chat: true})
		if got := r.finish(); got[chatClass].mean() > 30*time.Second || got[allOfJob].failures > 0 || r.clock.Now() > 5*time.Minute {
			t.Errorf("%s: 200 s of work took %v, and a third model's chat %v", policy, r.clock.Now(), got[chatClass].mean())
		}
	}
}

func TestWaitingBehindABatchEjectsNoPod(t *testing.T) {
	for _, engine := range []Engine{Instances, Batches} {
		w := plain(t, engine, TellsNothing, slices.Repeat([]int{2}, 8)...)
		w.Step, w.Sizes, w.Load = 300*ms, TwoGroups, 0.7
		r := begin(w)
		r.repeat(time.Second, func() {
			if pods := r.site.Pool(0).Models(r.clock.Time(), nil)[0].Pods; pods.Ejected > 0 {
				t.Fatalf("%s: %+v after %v", engine, pods, r.clock.Now())
			}
		})
		r.play(r.pass)
	}
}

func TestBacklogOutwaitsOneLongCall(t *testing.T) {
	for models := 1; models <= 2; models++ {
		w := plain(t, OnDemand, TellsKind, 1)
		w.Models, w.ModelLoad = models, 2*time.Second
		r := begin(w)
		r.send(20, call{prompt: 10, tokens: 50})
		r.pass(time.Minute)
		r.send(1, call{prompt: 10, tokens: 8000})
		r.pass(time.Second)
		r.send(20, call{model: models - 1, prompt: 10, tokens: 50})
		if job := r.finish()[allOfJob]; job.failures > 0 {
			t.Errorf("with %d models, %d calls failed", models, job.failures)
		}
	}
}
