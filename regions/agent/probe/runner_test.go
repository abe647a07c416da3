package probe_test

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/agent/probe"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fakePods fakes the probed pods and records callbacks. Times are relative to its
// start.
type fakePods struct {
	mu      sync.Mutex
	begin   time.Time
	does    map[core.PodID]core.ObservationKind // what a probe sees; a timeout takes the whole timeout
	took    time.Duration                       // how long an answer takes
	probes  map[core.PodID][]time.Duration
	running int
	changes []change
}

type change struct {
	at       time.Duration
	pod      core.PodID
	from, to core.PodState
}

func newFakePods() *fakePods {
	return &fakePods{begin: time.Now(), does: map[core.PodID]core.ObservationKind{}, probes: map[core.PodID][]time.Duration{}}
}

func (w *fakePods) Probe(ctx context.Context, pod core.Pod, _ core.ModelName) core.Observation {
	w.mu.Lock()
	w.probes[pod.ID] = append(w.probes[pod.ID], time.Since(w.begin))
	w.running++
	observed, took := w.does[pod.ID], w.took
	w.mu.Unlock()
	if observed == core.SawTimeout {
		<-ctx.Done()
	} else if took > 0 {
		wait(took)
	}
	w.mu.Lock()
	w.running--
	w.mu.Unlock()
	return core.Observation{Kind: observed}
}

// wait lets virtual time pass.
func wait(d time.Duration) { <-time.After(d) }

func (w *fakePods) set(id core.PodID, observed core.ObservationKind) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.does[id] = observed
}

func (w *fakePods) onChange(pod core.PodID, _ core.ModelName, from, to core.PodState, _ string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.changes = append(w.changes, change{time.Since(w.begin), pod, from, to})
}

// takeChanges returns the callbacks since the last call.
func (w *fakePods) takeChanges() []change {
	w.mu.Lock()
	defer w.mu.Unlock()
	out := w.changes
	w.changes = nil
	return out
}

func (w *fakePods) probed(id core.PodID) []time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.probes[id])
}

// roundOf returns a round that probes each of a pod's models in turn.
func roundOf(p probe.Prober) func(context.Context, core.Pod, func(core.ModelName, core.ObservationKind)) {
	return func(ctx context.Context, pod core.Pod, report func(core.ModelName, core.ObservationKind)) {
		for _, m := range pod.Models {
			within, cancel := context.WithTimeout(ctx, probe.ReachTimeout)
			observed := p.Probe(within, pod, m.Name).Kind
			if observed == 0 && within.Err() != nil {
				observed = core.SawTimeout
			}
			cancel()
			report(m.Name, observed)
		}
	}
}

// run starts a runner in the bubble and stops it at the test's end.
func run(t *testing.T, w *fakePods, o probe.Options) *probe.Runner {
	t.Helper()
	o.OnChange = w.onChange
	o.Round = roundOf(w)
	r := probe.NewRunner(o)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- r.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("Run: %v", err)
		}
	})
	return r
}

func pods(ids ...core.PodID) []core.Pod {
	out := make([]core.Pod, len(ids))
	for i, id := range ids {
		out[i] = core.Pod{
			ID: id, HTTP: netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, byte(i + 1)}), 8000),
			Models: []core.PodModel{{Name: "llama", Slots: 8}},
		}
	}
	return out
}

func TestCrashIsOutWithinASecond(t *testing.T) {
	for _, c := range []struct {
		dies  core.ObservationKind
		bound time.Duration
	}{
		{core.SawRefused, 500 * ms},
		{core.SawNotReady, 500 * ms},
		{core.SawClosed, 500 * ms},
		{core.SawTimeout, 1300 * ms},
	} {
		t.Run(c.dies.String(), func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				w := newFakePods()
				w.set("a", core.SawReady)
				r := run(t, w, probe.DefaultOptions())
				r.SetPods(pods("a"))
				wait(3333 * ms)
				if got := w.takeChanges(); len(got) != 1 || got[0].to != core.PodReady || got[0].at != 0 {
					t.Fatalf("want ready at once, got %v", got)
				}
				w.set("a", c.dies)
				died := time.Since(w.begin)
				wait(2 * time.Second)
				got := w.takeChanges()
				if len(got) == 0 || got[0].to.Takes() || got[0].at-died > c.bound {
					t.Fatalf("died at %v, got changes %v", died, got)
				}
			})
		})
	}
}

// TestOnSuspectIsCalled checks that OnSuspect is called within a second of a hang
// and again on recovery.
func TestOnSuspectIsCalled(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		w := newFakePods()
		w.set("a", core.SawReady)
		o := probe.DefaultOptions()
		o.Policy.Timeouts = 3 // the second probe begins with the first one's end
		var mu sync.Mutex
		var all []string
		told := func() []string {
			mu.Lock()
			defer mu.Unlock()
			return slices.Clone(all)
		}
		o.OnSuspect = func(pod core.PodID, model core.ModelName, suspect bool) {
			mu.Lock()
			defer mu.Unlock()
			all = append(all, fmt.Sprint(pod, " ", model, " ", suspect, " ", w.takeChanges()))
		}
		r := run(t, w, o)
		r.SetPods(pods("a"))
		wait(3333 * ms)
		w.takeChanges()
		w.set("a", core.SawTimeout)
		lost := time.Now()
		for len(told()) == 0 {
			wait(5 * ms)
		}
		if took := time.Since(lost); took > 905*ms || told()[0] != "a llama true []" {
			t.Errorf("after %v: %q", took, told())
		}
		w.set("a", core.SawReady)
		wait(time.Second)
		if len(told()) != 2 || told()[1] != "a llama false []" {
			t.Errorf("after recovery: %q", told())
		}
		w.set("a", core.SawTimeout)
		wait(2 * time.Second)
		if all := told(); len(all) != 4 || !strings.HasPrefix(all[3], "a llama false [{") {
			t.Errorf("want gone, then not suspect: %q", all)
		}
	})
}

func TestLostRequestTriggersProbe(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		w := newFakePods()
		w.set("a", core.SawReady)
		r := run(t, w, probe.DefaultOptions())
		r.SetPods(pods("a"))
		wait(1200 * ms)
		before := len(w.probed("a"))
		lost := core.Observation{Pod: "a", Model: "llama", Kind: core.SawLost}
		r.Observe(lost)
		synctest.Wait()
		if got := w.probed("a"); len(got) != before+1 || got[before] != 1200*ms {
			t.Fatalf("lost a request at 1.2 s, probes %v", got)
		}
		w.takeChanges()
		wait(ms)
		w.set("a", core.SawRefused)
		r.Observe(lost)
		wait(20 * ms) // Policy.Spacing
		synctest.Wait()
		if got := w.takeChanges(); len(got) != 1 || got[0].to != core.PodGone {
			t.Fatalf("got changes %v", got)
		}
		r.Observe(core.Observation{Pod: "stranger", Model: "llama", Kind: core.SawLost})
		r.Observe(core.Observation{Pod: "a", Model: "stranger", Kind: core.SawLost})
		synctest.Wait()
		if got := w.takeChanges(); len(got) != 0 {
			t.Fatalf("got changes for unknown pods: %v", got)
		}
	})
}

func TestTwoLostRequestsNeedNoProbe(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		w := newFakePods()
		w.set("a", core.SawReady)
		w.took = 100 * ms // slow enough for both to come before an answer
		r := run(t, w, probe.DefaultOptions())
		r.SetPods(pods("a"))
		wait(time.Second)
		w.takeChanges()
		for range 2 {
			r.Observe(core.Observation{Pod: "a", Model: "llama", Kind: core.SawLost})
		}
		if got := w.takeChanges(); len(got) != 1 || got[0].to != core.PodEjected {
			t.Fatalf("got changes %v", got)
		}
		wait(time.Second) // it answers after all
		if got := w.takeChanges(); len(got) != 1 || got[0].to != core.PodWarming {
			t.Fatalf("got changes %v", got)
		}
	})
}

func TestSlowPodDoesNotDelayProbes(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		w := newFakePods()
		w.set("slow", core.SawTimeout)
		w.set("quick", core.SawReady)
		r := run(t, w, probe.DefaultOptions())
		r.SetPods(pods("slow", "quick"))
		wait(20 * time.Second)
		quick := w.probed("quick")
		if len(quick) < 40 {
			t.Fatalf("%d probes of the quick pod in 20 s, want 40 at least", len(quick))
		}
		for i := 1; i < len(quick); i++ {
			if gap := quick[i] - quick[i-1]; gap > 500*ms || gap < 450*ms {
				t.Fatalf("probes %v apart", gap)
			}
		}
		if n := len(w.probed("slow")); n > 25 {
			t.Errorf("%d probes of a pod that has been gone for 20 s", n)
		}
	})
}

func TestSetPods(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		w := newFakePods()
		w.set("a", core.SawReady)
		w.set("b", core.SawReady)
		r := run(t, w, probe.DefaultOptions())
		set := pods("a", "b")
		r.SetPods(set)
		wait(time.Second)
		w.takeChanges()

		// A retained pod keeps its state even if other fields change.
		set[0].Terminating = true
		r.SetPods(set)
		wait(time.Second)
		if got := w.takeChanges(); len(got) != 0 {
			t.Fatalf("want no change, got %v", got)
		}

		// A removed pod gets no probes or callbacks.
		r.SetPods(set[:1])
		probes := len(w.probed("b"))
		w.set("b", core.SawRefused)
		r.Observe(core.Observation{Pod: "b", Model: "llama", Kind: core.SawRefused})
		wait(time.Second)
		if got := w.takeChanges(); len(got) != 0 || len(w.probed("b")) != probes {
			t.Fatalf("removed pod got changes %v and %d more probes", got, len(w.probed("b"))-probes)
		}

		// A new address is a new server. Its first observation is reported,
		// although the state stays gone.
		w.set("a", core.SawRefused)
		set[0].HTTP = netip.MustParseAddrPort("[2001:db8::1]:8000")
		r.SetPods(set[:1])
		synctest.Wait()
		if got := w.takeChanges(); len(got) != 1 || got[0].from != core.PodGone || got[0].to != core.PodGone {
			t.Fatalf("got changes %v", got)
		}
	})
}

func TestProbeThatCouldNotBeMade(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		w := newFakePods()
		w.set("a", core.SawReady)
		r := run(t, w, probe.DefaultOptions())
		r.SetPods(pods("a"))
		wait(time.Second)
		w.takeChanges()
		w.set("a", 0)
		wait(5 * time.Second)
		if got := w.takeChanges(); len(got) != 0 {
			t.Fatalf("got changes %v", got)
		}
		if n := len(w.probed("a")); n > 20 {
			t.Fatalf("%d probes in 6 s", n)
		}
	})
}

func TestRunEndsWithItsProbes(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		w := newFakePods()
		w.set("a", core.SawTimeout)
		o := probe.DefaultOptions()
		o.OnChange = w.onChange
		o.Round = roundOf(w)
		r := probe.NewRunner(o)
		r.SetPods(pods("a")) // before Run
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- r.Run(ctx) }()
		wait(10 * ms)
		cancel()
		if err := <-ended; err != nil {
			t.Fatal(err)
		}
		if w.running != 0 || len(w.probes) != 1 {
			t.Fatalf("%d probes are left running, %d pods probed", w.running, len(w.probes))
		}
		if got := w.takeChanges(); len(got) != 0 {
			t.Fatalf("shutdown caused state changes: %v", got)
		}
	})
}

func TestMetrics(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		w := newFakePods()
		w.set("a", core.SawReady)
		w.set("b", core.SawRefused)
		o := probe.DefaultOptions()
		o.Registry = prometheus.NewRegistry()
		r := run(t, w, o)
		r.SetPods(pods("a", "b"))
		wait(time.Second)
		r.SetPods(pods("a"))
		families, err := o.Registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		var text strings.Builder
		for _, f := range families {
			fmt.Fprintln(&text, f.String())
		}
		for _, want := range []string{"rhumb_probe_sights_total", "rhumb_probe_state_changes_total", "rhumb_probe_duration_seconds", `value:"a"`} {
			if !strings.Contains(text.String(), want) {
				t.Errorf("metrics lack %s:\n%s", want, text.String())
			}
		}
		if strings.Contains(text.String(), `value:"b"`) {
			t.Errorf("a removed pod is left in the metrics:\n%s", text.String())
		}
	})
}

func TestCheckWaitsForANewRound(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		w := newFakePods()
		w.set("a", core.SawReady)
		w.took = 50 * ms
		r := run(t, w, probe.DefaultOptions())
		r.SetPods(pods("a"))
		wait(10 * ms) // the first round is running, and will find the pod ready
		w.set("a", core.SawNotReady)
		var all sync.WaitGroup
		for range 100 {
			all.Go(func() { r.Check(t.Context(), "a") })
		}
		all.Wait()
		if got := w.takeChanges(); len(got) != 2 || got[1].to != core.PodGone || time.Since(w.begin) != 150*ms {
			t.Errorf("after %v: changes %v", time.Since(w.begin), got)
		}
		if got := w.probed("a"); len(got) != 2 {
			t.Errorf("probes at %v, want one for all callers", got)
		}
		r.Check(t.Context(), "stranger")
	})
}

func TestSlowWorkAfterRoundsDelaysNone(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		w := newFakePods()
		w.set("a", core.SawReady)
		var calls atomic.Int32
		o := probe.DefaultOptions()
		o.After = append(o.After, func(ctx context.Context, _ core.PodID) {
			calls.Add(1)
			<-ctx.Done()
		})
		run(t, w, o).SetPods(pods("a"))
		wait(10 * time.Second)
		if rounds := len(w.probed("a")); rounds < 20 || calls.Load() != 1 {
			t.Errorf("%d rounds and %d calls, want at least 20 and 1", rounds, calls.Load())
		}
	})
}
