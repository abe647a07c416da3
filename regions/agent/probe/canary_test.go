package probe_test

import (
	"context"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"pgregory.net/rapid"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/agent/probe"
)

// withCanary is the default policy with a canary each 30 s.
func withCanary() probe.Policy {
	p := probe.DefaultPolicy()
	p.Canary = 30 * time.Second
	return p
}

func TestStepCanary(t *testing.T) {
	const sec, gone, ready, warming = time.Second, core.PodGone, core.PodReady, core.PodWarming
	type step struct {
		at       time.Duration
		canary   bool
		observed core.ObservationKind
		took     time.Duration
		want     core.PodState
		due      time.Duration // of the next canary, if the newest began as this one did; -1 for none
	}
	first := step{0, false, core.SawReady, 0, ready, 30 * sec}
	for _, c := range []struct {
		name  string
		steps []step
	}{
		{"good ones change nothing", []step{first, {30 * sec, true, core.SawReady, 1 * sec, ready, 59 * sec}, {60 * sec, true, core.SawReady, 1 * sec, ready, 89 * sec}}},
		{"two failures in a row eject the pod, whatever the probes report, until one succeeds", []step{
			first, {40 * sec, true, core.SawTimeout, 10 * sec, ready, 35 * sec}, {41 * sec, false, core.SawReady, 0, ready, 46 * sec},
			{50 * sec, true, core.SawTimeout, 10 * sec, gone, 45 * sec}, {51 * sec, false, core.SawReady, 0, gone, 56 * sec},
			{60 * sec, true, core.SawNotReady, 1 * sec, gone, 64 * sec}, {3600 * sec, false, core.SawReady, 0, gone, 3605 * sec},
			{3610 * sec, true, core.SawReady, 1 * sec, warming, 3640 * sec},
		}},
		{"one that fails is forgiven", []step{
			first, {30 * sec, true, core.SawNotReady, 1 * sec, ready, 34 * sec}, {35 * sec, true, core.SawReady, 1 * sec, ready, 64 * sec},
			{65 * sec, true, core.SawNotReady, 1 * sec, ready, 69 * sec}, {70 * sec, true, core.SawNotReady, 1 * sec, gone, 74 * sec},
		}},
		{"and forgotten by a request that is served", []step{
			first, {30 * sec, true, core.SawNotReady, 1 * sec, ready, 34 * sec}, {31 * sec, false, core.SawServed, 0, ready, 61 * sec},
			{61 * sec, true, core.SawNotReady, 0, ready, 66 * sec},
		}},
		{"a busy pod keeps them waiting, and none counts", []step{
			first, {35 * sec, false, core.SawServed, 0, ready, 65 * sec}, {40 * sec, true, core.SawTimeout, 10 * sec, ready, 65 * sec},
			{60 * sec, false, core.SawServed, 0, ready, 90 * sec}, {61 * sec, true, core.SawTimeout, 10 * sec, ready, 90 * sec},
		}},
		{"nothing learnt is no failure", []step{first, {30 * sec, true, 0, 0, ready, 60 * sec}, {60 * sec, true, 0, 0, ready, 90 * sec}}},
		{"a pod that is out for another reason is sent none, and back without", []step{
			first, {30 * sec, true, core.SawNotReady, 0, ready, 35 * sec}, {31 * sec, false, core.SawRefused, 0, gone, -1},
			{32 * sec, true, core.SawRefused, 0, gone, -1}, {33 * sec, false, core.SawReady, 0, warming, 63 * sec},
		}},
		{"a restarted process needs one too", []step{
			first, {30 * sec, true, core.SawNotReady, 0, ready, 35 * sec}, {35 * sec, true, core.SawNotReady, 0, gone, 40 * sec},
			{36 * sec, false, core.SawRefused, 0, gone, 41 * sec}, {38 * sec, false, core.SawReady, 0, gone, 43 * sec},
			{39 * sec, true, core.SawReady, 4 * sec, gone, 40 * sec}, {41 * sec, true, core.SawReady, 1 * sec, warming, 71 * sec},
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			policy, state := withCanary(), probe.State{}
			for i, s := range c.steps {
				obs, now := core.Observation{Kind: s.observed, Took: s.took}, epoch.Add(s.at)
				if s.canary {
					state = policy.StepCanary(state, obs, now)
				} else {
					state = policy.Step(state, obs, now)
				}
				asked := now.Add(-s.took)
				if i == 0 {
					asked = time.Time{}
				}
				due, wanted := policy.DueCanary(state, asked)
				if state.Pod() != s.want || wanted != (s.due >= 0) || wanted && due.Sub(epoch) != s.due {
					t.Fatalf("step %d: %v (%s), the next due at %v, %v; want %v, %v", i, state.Pod(), state.Why(), due.Sub(epoch), wanted, s.want, s.due)
				}
				if _, wanted := probe.DefaultPolicy().DueCanary(state, asked); wanted {
					t.Fatal("one is due where none is configured")
				}
			}
			if state.Pod() == gone && !strings.Contains(state.Why(), "canary") {
				t.Errorf("out, because %q", state.Why())
			}
		})
	}
}

// TestCanaryProperties checks over random histories that only failed canaries
// remove a pod and only successful ones restore it.
func TestCanaryProperties(t *testing.T) {
	policy := withCanary()
	rapid.Check(t, func(t *rapid.T) {
		var state probe.State
		now, barred := epoch, false
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			now = now.Add(time.Duration(rapid.IntRange(0, 3000).Draw(t, "ms")) * ms)
			obs := core.Observation{
				Kind: core.ObservationKind(rapid.IntRange(0, 8).Draw(t, "sight")),
				Took: time.Duration(rapid.IntRange(0, 400).Draw(t, "took")) * ms,
			}
			before, canary := state, rapid.Bool().Draw(t, "canary")
			if !canary {
				state = policy.Step(before, obs, now)
				if barred && state.Pod().Takes() {
					t.Fatalf("%v brought in a pod that its canaries took out", obs.Kind)
				}
				continue
			}
			state = policy.StepCanary(before, obs, now)
			enters, leaves := state.Pod().Takes() && !before.Pod().Takes(), before.Pod().Takes() && !state.Pod().Takes()
			switch good := obs.Kind == core.SawReady; {
			case good && leaves, !good && enters, obs.Kind == 0 && state != before:
				t.Fatalf("a canary that saw %v: from %v to %v", obs.Kind, before.Pod(), state.Pod())
			case good:
				barred = barred && !state.Pod().Takes() && state == before
			case leaves:
				barred = true
			}
		}
	})
}

// zombie is a canary prober with scripted results. A timeout lasts the full
// duration.
type zombie struct {
	sees  atomic.Uint32
	asked atomic.Int32
}

func (z *zombie) Probe(ctx context.Context, _ core.Pod, _ core.ModelName) core.Observation {
	z.asked.Add(1)
	observed := core.ObservationKind(z.sees.Load())
	if observed == core.SawTimeout {
		<-ctx.Done()
	}
	return core.Observation{Kind: observed}
}

// TestZombieIsFoundByItsCanary checks that hung canaries remove a pod whose
// readiness probes keep passing.
func TestZombieIsFoundByItsCanary(t *testing.T) {
	for _, observed := range []core.ObservationKind{core.SawTimeout, core.SawNotReady} {
		virtualtime.Test(t, func(t *testing.T) {
			w, z := newFakePods(), &zombie{}
			w.set("a", core.SawReady)
			z.sees.Store(uint32(core.SawReady))
			o := probe.DefaultOptions()
			o.Policy, o.Canary, o.Registry = withCanary(), z, prometheus.NewRegistry()
			r := run(t, w, o)
			r.SetPods(pods("a"))
			wait(2 * time.Minute)
			if got := w.takeChanges(); len(got) != 1 || got[0].to != core.PodReady || z.asked.Load() < 3 || z.asked.Load() > 5 {
				t.Fatalf("got changes %v after %d canaries", got, z.asked.Load())
			}
			z.sees.Store(uint32(observed))
			died := time.Since(w.begin)
			// One interval, two timeouts, the retry delay between them and one
			// poll.
			wait(30*time.Second + 2*o.CanaryTimeout + 5*time.Second + time.Second)
			got := w.takeChanges()
			if len(got) != 1 || got[0].to != core.PodGone {
				t.Fatalf("%v: died at %v, got changes %v", observed, died, got)
			}
			probes := w.probed("a")
			for i := 1; i < len(probes); i++ {
				if gap := probes[i] - probes[i-1]; gap > o.Policy.EveryOut {
					t.Errorf("%v: %v between two probes", observed, gap)
				}
			}
			wait(10 * time.Minute)
			if got := w.takeChanges(); len(got) != 0 {
				t.Fatalf("%v: while not generating, got changes %v", observed, got)
			}
			z.sees.Store(uint32(core.SawReady))
			wait(o.CanaryTimeout + 10*time.Second)
			if got := w.takeChanges(); len(got) == 0 || got[0].to != core.PodWarming {
				t.Fatalf("%v: after recovery, got changes %v", observed, got)
			}
			if n := testutil.ToFloat64(counter(t, o.Registry, "rhumb_probe_canaries_total", observed.String())); n < 2 {
				t.Errorf("%v: %v canaries are counted", observed, n)
			}
			r.SetPods(nil)
			if n := testutil.CollectAndCount(o.Registry, "rhumb_probe_canaries_total"); n != 0 {
				t.Errorf("%v: %d series of a pod that is gone", observed, n)
			}
		})
	}
}

// counter is one series of a registry as a collector.
func counter(t *testing.T, registry *prometheus.Registry, name, observed string) prometheus.Collector {
	t.Helper()
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	c := prometheus.NewCounter(prometheus.CounterOpts{Name: name})
	for _, f := range families {
		for _, m := range f.GetMetric() {
			for _, l := range m.GetLabel() {
				if f.GetName() == name && l.GetName() == "sight" && l.GetValue() == observed {
					c.Add(m.GetCounter().GetValue())
				}
			}
		}
	}
	return c
}

// TestRequestsSpareTheCanary checks that a pod that completes requests gets no
// canaries.
func TestRequestsSpareTheCanary(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		w, z := newFakePods(), &zombie{}
		w.set("a", core.SawReady)
		z.sees.Store(uint32(core.SawReady))
		o := probe.DefaultOptions()
		o.Policy, o.Canary = withCanary(), z
		r := run(t, w, o)
		r.SetPods(pods("a"))
		wait(2 * time.Minute)
		before := z.asked.Load()
		for range 30 {
			r.Observe(core.Observation{Pod: "a", Model: "llama", Kind: core.SawServed})
			wait(10 * time.Second)
		}
		if now := z.asked.Load(); before < 3 || now > before+1 { // one may have been under way
			t.Errorf("%d canaries on an idle pod, %d more while it served", before, now-before)
		}
	})
}

// Up to 16 models each get a canary every 30 s. More share those 320 canaries in ten minutes, and none is left out.
func TestManyModelsShareTheCanaries(t *testing.T) {
	for models, want := range map[int]int{1: 20, 16: 320, 160: 320} {
		virtualtime.Test(t, func(t *testing.T) {
			var asked sync.Map
			var count atomic.Int64
			o := probe.DefaultOptions()
			o.Policy = withCanary()
			o.Canary = proberFunc(func(_ context.Context, _ core.Pod, model core.ModelName) core.Observation {
				asked.Store(model, true)
				count.Add(1)
				return core.Observation{Kind: core.SawReady}
			})
			w, pod := newFakePods(), pods("a")[0]
			w.set("a", core.SawReady)
			for i := 1; i < models; i++ {
				pod.Models = append(pod.Models, core.PodModel{Name: core.ModelName(strconv.Itoa(i)), Slots: 8})
			}
			run(t, w, o).SetPods([]core.Pod{pod})
			wait(10 * time.Minute)
			for _, m := range pod.Models {
				if _, ok := asked.Load(m.Name); !ok {
					t.Errorf("%s of %d models got no canary", m.Name, models)
				}
			}
			// Jitter and the ends of the ten minutes change a model's count by at most half.
			if got := int(count.Load()); got < want/2 || got > want*3/2 {
				t.Errorf("%d models got %d canaries, want about %d", models, got, want)
			}
		})
	}
}

// TestHealthIsPerModel: one model of a pod that is not ready is out within
// a second, and the other stays.
func TestHealthIsPerModel(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		var broken atomic.Bool
		models := proberFunc(func(_ context.Context, _ core.Pod, model core.ModelName) core.Observation {
			if model == "mistral" && broken.Load() {
				return core.Observation{Kind: core.SawNotReady}
			}
			return core.Observation{Kind: core.SawReady}
		})
		var mu sync.Mutex
		states := map[core.ModelName]core.PodState{} // guarded by mu
		o := probe.DefaultOptions()
		o.OnChange = func(_ core.PodID, model core.ModelName, _, to core.PodState, _ string) {
			mu.Lock()
			defer mu.Unlock()
			states[model] = to
		}
		o.Round = roundOf(models)
		r := probe.NewRunner(o)
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- r.Run(ctx) }()
		r.SetPods([]core.Pod{{
			ID: "a", HTTP: netip.MustParseAddrPort("192.0.2.1:8000"),
			Models: []core.PodModel{{Name: "llama", Slots: 8}, {Name: "mistral", Slots: 8}},
		}})
		wait(3333 * ms)
		broken.Store(true)
		wait(time.Second)
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		if states["llama"] != core.PodReady || states["mistral"] != core.PodGone {
			t.Errorf("states %v", states)
		}
	})
}

type proberFunc func(context.Context, core.Pod, core.ModelName) core.Observation

func (f proberFunc) Probe(ctx context.Context, pod core.Pod, model core.ModelName) core.Observation {
	return f(ctx, pod, model)
}
