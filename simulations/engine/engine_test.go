package engine

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/simulations"
)

// three is a world of three regions at half load, with a timeline.
func three(t testing.TB, timeline string) *simulations.Drill {
	t.Helper()
	return parse(t, `
for: 90s
world:
  regions:
    - {name: eu, at: aws/eu-west-1, agents: 2, models: [{name: llama, pods: 4, slots: 16}]}
    - {name: us, at: aws/us-east-1, models: [{name: llama, pods: 4, slots: 16}]}
    - {name: ap, at: aws/ap-northeast-1, models: [{name: llama, pods: 4, slots: 16}]}
load: [{model: llama, fill: 0.5}]
timeline:
`+timeline)
}

func parse(t testing.TB, text string) *simulations.Drill {
	t.Helper()
	d, err := simulations.Parse(t.Name(), []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func run(t testing.TB, d *simulations.Drill, p Policy) *simulations.Result {
	t.Helper()
	r, err := Run(context.Background(), d, p, nil)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// faults is a timeline with every kind of fault.
const faults = `
  - {at: 5s, do: slow, region: eu, pods: 1, by: 16, for: 20s}
  - {at: 8s, do: crash, region: us, pods: 2, for: 10s}
  - {at: 10s, do: hang, region: ap, pods: 1, for: 15s}
  - {at: 12s, do: fail, region: us, pods: 1, share: 0.5, for: 20s}
  - {at: 15s, do: weather, region: eu, loss: 0.1, delay: 50ms, for: 20s}
  - {at: 18s, do: lose-director, director: ns1, for: 20s}
  - {at: 20s, do: silence, region: us, for: 10s}
  - {at: 22s, do: partition, region: ap, to: ns2, for: 10s}
  - {at: 25s, do: drain, region: ap, for: 10s}
  - {at: 28s, do: surge, near: JP, by: 3, for: 10s}
  - {at: 30s, do: crash-loop, region: eu, pods: 1, every: 5s, for: 15s}
  - {at: 32s, do: preempt, region: us, pods: 1, grace: 2s, for: 5s}
  - {at: 35s, do: lose-region, region: eu, for: 10s}
  - {at: 40s, do: hide-region, region: us, for: 10s}
  - {at: 45s, do: lose-resolver, resolver: 1, for: 5s}
  - {at: 48s, do: rollout, region: ap, model: llama, every: 3s}
  - {at: 50s, do: scale, region: us, model: llama, to: 6}
  - {at: 52s, do: skew, director: ns3, shift: 1h, for: 10s}
  - {at: 55s, do: lie, region: ap, by: 3, for: 10s}
  - {at: 60s, do: late, director: ns1, delay: 5s, for: 10s}
  - {at: 62s, do: upgrade, region: eu, every: 2s}
  - {at: 64s, do: upgrade, region: us}
  - {at: 64500ms, do: lose-region, region: us, for: 5s}
  - {at: 70s, do: upgrade, director: ns2}
  - {at: 75s, do: bad-config, director: ns1}
  - {at: 75s, do: poison-rtt, region: eu, by: 0.1}
`

// TestDrillIsDeterministic checks that a drill with every fault is deterministic for each seed.
func TestDrillIsDeterministic(t *testing.T) {
	t.Parallel()
	for seed := range slowtest.Seeds(2) {
		var got [2]string
		for i := range got {
			d := three(t, faults)
			d.Seed = seed
			b, err := json.Marshal(run(t, d, &Rhumb{}))
			if err != nil {
				t.Fatal(err)
			}
			got[i] = string(b)
		}
		if got[0] != got[1] {
			t.Errorf("seed %d: two runs differ", seed)
		}
	}
}

// TestNothingIsLeft runs every fault with many seeds and checks that each request ends exactly
// once and releases its resources.
func TestNothingIsLeft(t *testing.T) {
	t.Parallel()
	for seed := range slowtest.Seeds(5) {
		d := three(t, faults)
		d.Seed = seed
		w, err := newWorld(d, &Rhumb{})
		if err != nil {
			t.Fatal(err)
		}
		w.begin()
		for end := d.For; w.open > 0 && end < d.For+maxResponseTime || w.clock.Now() < d.For; end += time.Second {
			w.clock.Run(end)
		}
		if w.open != 0 {
			t.Errorf("seed %d: %d requests have not ended, or ended twice", seed, w.open)
		}
		for _, left := range w.Left() {
			t.Errorf("seed %d: %s", seed, left)
		}
		var sum simulations.Second
		for _, s := range w.recorder.Result("", false).Seconds {
			sum.Requests += s.Requests
			sum.Errors += s.Errors
		}
		if sum.Requests < 1000 || sum.Errors > sum.Requests/3 {
			t.Errorf("seed %d: %d of %d requests failed", seed, sum.Errors, sum.Requests)
		}
	}
}

// TestFaultEffects checks each fault's effect while it is active and afterwards.
func TestFaultEffects(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		fault  string
		during func(r *simulations.Result) string // returns a failure message, or ""
	}{
		{"{at: 30s, do: lose-region, region: eu, for: 30s}", func(r *simulations.Result) string {
			switch {
			case servedBy(r, "eu", 33, 58) > 0:
				return "a lost region serves"
			case cut(r, 20, 30) == 0:
				return "its streams were not cut"
			case !hasEvent(r, "eu is lost"):
				return "no director has seen it"
			case failed(r, 50, 58) > failed(r, 30, 38):
				return "clients don't find out"
			}
			return ""
		}},
		{"{at: 30s, do: hide-region, region: eu, for: 30s}", func(r *simulations.Result) string {
			if cut(r, 20, 30) == 0 || !hasEvent(r, "eu is lost") || failed(r, 50, 58) > failed(r, 30, 38) {
				return "nothing is cut, the region is not lost, or clients don't find out"
			}
			return ""
		}},
		{"{at: 30s, do: hide-region, region: eu, for: 5s}", func(r *simulations.Result) string {
			if cut(r, 0, 90) > 0 || failed(r, 0, 29) > 0 {
				return "streams do not outlive a hole that TCP does"
			}
			return ""
		}},
		{"{at: 30s, do: silence, region: eu, for: 30s}", func(r *simulations.Result) string {
			if hasEvent(r, "eu is lost") || failed(r, 0, 90) > 0 || servedBy(r, "eu", 40, 60) == 0 {
				return "a region that is only silent is lost, or serves no clients"
			}
			return ""
		}},
		{"{at: 30s, do: drain, region: eu}", func(r *simulations.Result) string {
			if !hasEvent(r, "eu is draining") || failed(r, 0, 90) > 0 || cut(r, 0, 90) > 0 || servedBy(r, "eu", 80, 90) > servedBy(r, "eu", 10, 20)/5 {
				return "a drain is not received, loses requests, or empties nothing"
			}
			return ""
		}},
		{"{at: 30s, do: weight, region: eu, share: 10%, for: 30s}", func(r *simulations.Result) string {
			before, during, after := servedBy(r, "eu", 10, 20), servedBy(r, "eu", 50, 60), servedBy(r, "eu", 80, 90)
			if failed(r, 0, 90) > 0 || cut(r, 0, 90) > 0 || during == 0 || during > before/2 || after < 2*during {
				return fmt.Sprintf("%d requests in ten seconds, %d at a tenth of them, and %d after it", before, during, after)
			}
			return ""
		}},
		{"{at: 30s, do: crash, region: eu, for: 20s}", func(r *simulations.Result) string {
			if servedBy(r, "eu", 32, 40) > 2 || r.Totals.Forwarded == 0 || failed(r, 0, 90) > 2 { // a stream may lose three pods
				return "a region without pods serves, does not forward, or loses what could go on elsewhere"
			}
			return ""
		}},
		{"{at: 30s, do: crash, region: eu, pods: 2, for: 20s}", func(r *simulations.Result) string {
			if r.Totals.Resumed == 0 || failed(r, 0, 90) > 0 {
				return "no stream goes on at another pod, or some are lost"
			}
			return ""
		}},
		{"{at: 30s, do: hang, region: eu, pods: 2}", func(r *simulations.Result) string {
			if r.Totals.Resumed == 0 || failed(r, 0, 90) > 0 {
				return "what a hung pod has is not moved"
			}
			return ""
		}},
		{"{at: 30s, do: surge, near: IE, by: 6}", func(r *simulations.Result) string {
			if asked(r, 60, 80) < asked(r, 10, 30)*3/2 || r.Totals.Forwarded == 0 || failed(r, 0, 90) > 0 {
				return "no surge, none of which is sent on, or some fail"
			}
			return ""
		}},
		{"{at: 30s, do: lose-director, director: ns1}", func(r *simulations.Result) string {
			if failed(r, 0, 90) > 0 {
				return "the other directors don't stand in"
			}
			return ""
		}},
		{"{at: 30s, do: upgrade, region: eu, every: 5s}", func(r *simulations.Result) string {
			if failed(r, 0, 90) > 0 || cut(r, 0, 90) > 0 || !hasEvent(r, "eu/a restarted") || !hasEvent(r, "eu/b restarted") || hasEvent(r, "is lost") {
				return "agents are not replaced, or what they had is lost"
			}
			return ""
		}},
		{"{at: 30s, do: upgrade, director: ns1}", func(r *simulations.Result) string {
			// Health states are restored from the state file, so none changes.
			if failed(r, 0, 90) > 0 || slices.ContainsFunc(r.Events, func(e simulations.Event) bool { return e.At > 31*time.Second && strings.Contains(e.What, "ns1") }) {
				return "a restarted director has no state"
			}
			return ""
		}},
		{"{at: 30s, do: bad-config, region: eu}", func(r *simulations.Result) string {
			if !hasEvent(r, "eu: rejected an invalid config") {
				return "nobody is told"
			}
			return ""
		}},
	} {
		t.Run(c.fault, func(t *testing.T) {
			r := run(t, three(t, "  - "+c.fault+"\n"), &Rhumb{})
			if wrong := c.during(r); wrong != "" {
				t.Errorf("%s: %+v\n%v", wrong, r.Totals, r.Events)
			}
		})
	}
}

// TestEveryFaultIsImplemented checks that no kind of fault is silently ignored.
func TestEveryFaultIsImplemented(t *testing.T) {
	t.Parallel()
	for _, takes := range simulations.Faults {
		if injectors[takes.Do] == nil {
			t.Errorf("fault %s has no injector", takes.Do)
		}
	}
	d := three(t, faults)
	d.Timeline[3].Do = "earthquake"
	if _, err := Run(context.Background(), d, &Rhumb{}, nil); err == nil || !strings.Contains(err.Error(), "timeline[3].do: fault earthquake") {
		t.Errorf("unknown fault: got error %v", err)
	}
}

// count sums up a span of seconds.
func count(r *simulations.Result, from, to int, of func(simulations.Second) int) int {
	n := 0
	for _, s := range r.Seconds[from:to] {
		n += of(s)
	}
	return n
}

func servedBy(r *simulations.Result, id core.RegionID, from, to int) int {
	for i, have := range r.Regions {
		if have == id {
			return count(r, from, to, func(s simulations.Second) int { return s.Served[i] })
		}
	}
	panic(fmt.Sprint("no region ", id))
}

func asked(r *simulations.Result, from, to int) int {
	return count(r, from, to, func(s simulations.Second) int { return s.Requests })
}

func failed(r *simulations.Result, from, to int) int {
	return count(r, from, to, func(s simulations.Second) int { return s.Errors })
}

func cut(r *simulations.Result, from, to int) int {
	return count(r, from, to, func(s simulations.Second) int { return s.Cut })
}

func hasEvent(r *simulations.Result, what string) bool {
	for _, e := range r.Events {
		if strings.Contains(e.What, what) {
			return true
		}
	}
	return false
}
