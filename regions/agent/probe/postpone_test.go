package probe_test

import (
	"context"
	"math"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/agent/probe"
)

const neverDelivered = time.Duration(math.MaxInt64)

// runActive runs a pool of ready pods whose activity is given, and returns the first pod.
func runActive(t *testing.T, o probe.Options, size int, activity func() (int, time.Duration)) (*probe.Runner, *fakePods, core.Pod) {
	t.Helper()
	w := newFakePods()
	o.Activity = func(core.PodID) (int, time.Duration) { return activity() }
	all := make([]core.Pod, size)
	for i := range all {
		all[i] = core.Pod{ID: core.PodID(rune('a' + i)), Models: []core.PodModel{{Name: "m"}}}
		w.set(all[i].ID, core.SawReady)
	}
	r := run(t, w, o)
	r.SetPods(all)
	synctest.Wait()
	return r, w, all[0]
}

func TestIntervalFollowsActivity(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		every          time.Duration
		pods, requests int
		silence, want  time.Duration
	}{
		"delivering":                   {500 * ms, 1, 1, 0, 2000 * ms},
		"delivering, short interval":   {100 * ms, 1, 1, 0, 400 * ms},
		"delivering, long interval":    {3000 * ms, 1, 1, 0, 3000 * ms},
		"silent":                       {500 * ms, 1, 1, 500 * ms, 500 * ms},
		"idle":                         {500 * ms, 125, 0, neverDelivered, 500 * ms},
		"idle in a large pool":         {500 * ms, 250, 0, neverDelivered, 1000 * ms},
		"idle in a very large pool":    {500 * ms, 1100, 0, neverDelivered, 4000 * ms},
		"idle, short interval":         {100 * ms, 500, 0, neverDelivered, 800 * ms},
		"with requests in a large one": {500 * ms, 500, 1, neverDelivered, 500 * ms},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			o := probe.DefaultOptions()
			o.Policy.Every = c.every
			_, w, pod := runActive(t, o, c.pods, func() (int, time.Duration) { return c.requests, c.silence })
			wait(3*c.want + ms)
			at := w.probed(pod.ID)
			if len(at) < 4 {
				t.Errorf("%s: rounds at %v", name, at)
			}
			for i := 1; i < len(at); i++ {
				if gap := at[i] - at[i-1]; gap > c.want || gap < c.want-c.every/10 {
					t.Errorf("%s: rounds at %v, want them %v apart", name, at, c.want)
				}
			}
		})
	}
}

func TestRoundFollowsTheLastOutputByOneInterval(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		frozen := time.Now().Add(700 * time.Millisecond)
		_, w, pod := runActive(t, probe.DefaultOptions(), 1, func() (int, time.Duration) { return 1, max(0, time.Since(frozen)) })
		wait(1300 * time.Millisecond)
		if at := w.probed(pod.ID); len(at) != 2 || at[1] != 1200*time.Millisecond {
			t.Errorf("rounds at %v, want the second at 1.2s", at)
		}
	})
}

func TestOnlyRoutineRoundsArePostponed(t *testing.T) {
	for name, cause := range map[string]func(*probe.Runner, core.Pod){
		"a lost request": func(r *probe.Runner, p core.Pod) {
			r.Observe(core.Observation{Pod: p.ID, Model: "m", Kind: core.SawLost})
		},
		"a closed connection": func(r *probe.Runner, p core.Pod) {
			r.Observe(core.Observation{Pod: p.ID, Model: "m", Kind: core.SawClosed})
		},
		"a call of Check": func(r *probe.Runner, p core.Pod) { r.Check(context.Background(), p.ID) },
		"a new model": func(r *probe.Runner, p core.Pod) {
			p.Models = []core.PodModel{{Name: "m"}, {Name: "new"}}
			r.SetPods([]core.Pod{p})
		},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			r, w, pod := runActive(t, probe.DefaultOptions(), 1, func() (int, time.Duration) { return 1, 0 })
			wait(700 * time.Millisecond)
			cause(r, pod)
			synctest.Wait()
			if at := w.probed(pod.ID); len(at) < 2 || at[1] != 700*time.Millisecond {
				t.Errorf("after %s at 700ms: rounds at %v", name, at)
			}
		})
	}
}

func TestScrapesContinueWhileRoundsArePostponed(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		var calls atomic.Int32
		o := probe.DefaultOptions()
		o.After = append(o.After, func(context.Context, core.PodID) { calls.Add(1) })
		runActive(t, o, 1, func() (int, time.Duration) { return 1, 0 })
		wait(10 * time.Second)
		if n := calls.Load(); n < 20 {
			t.Errorf("%d calls in 10 s, want one in every interval", n)
		}
	})
}
