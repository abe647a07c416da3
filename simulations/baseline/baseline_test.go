package baseline

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
)

// run runs a drill under the named policy, and fails the test if a request or lease is left over.
func run(t *testing.T, policy, drill string) simulations.Totals {
	t.Helper()
	d, err := simulations.Parse("test.yaml", []byte(drill))
	if err != nil {
		t.Fatal(err)
	}
	p, err := ByName(policy)
	if err != nil {
		t.Fatal(err)
	}
	result, err := engine.Watch(t.Context(), d, p, engine.Observer{End: func(w *engine.World) {
		if left := w.Left(); len(left) > 0 {
			t.Errorf("%s left %v", policy, left)
		}
	}})
	if err != nil {
		t.Fatal(err)
	}
	return result.Totals
}

// twoRegions is a drill with all clients near the first region. Its verbs are the settings of that
// region's model and of the load.
const twoRegions = `
for: 40s
warm: 10s
world:
  regions:
    - {name: eu, at: aws/eu-west-1, models: [{name: llama, %s}]}
    - {name: us, at: aws/us-east-1, models: [{name: llama, pods: 4}]}
clients: {places: [{at: eu}], prefixes: 200}
load: [{%s}]
`

// A baseline's result does not depend on the pod selection that the drill sets for Rhumb.
func TestOwnPodChoice(t *testing.T) {
	const load = "rate: 3, shared: {prompts: 2, tokens: 500}"
	for _, name := range Names() {
		a := run(t, name, fmt.Sprintf(twoRegions, "pods: 3, balance: round-robin", load))
		b := run(t, name, fmt.Sprintf(twoRegions, "pods: 3, balance: hash", load))
		if same := a == b; same == strings.HasPrefix(name, "rhumb") || a.Requests == 0 || a.Errors > 0 {
			t.Errorf("%s: %+v with round-robin, %+v with hash", name, a, b)
		}
	}
}

// SkyWalker forwards requests when they wait inside the pods, even though most slots are free.
func TestSkyWalkerAdmitsByWaiting(t *testing.T) {
	const lightLoad = "rate: 0.3, prompt: {median: 1000, sigma: 0}, answer: {median: 100, sigma: 0}"
	if light := run(t, "skywalker", fmt.Sprintf(twoRegions, "pods: 1, slots: 1000", lightLoad)); light.Away != 0 {
		t.Errorf("forwarded %d requests from an idle region", light.Away)
	}
	heavy := fmt.Sprintf(twoRegions, "pods: 1, slots: 1000", "rate: 4, prompt: {median: 10000, sigma: 0}, answer: {median: 500, sigma: 0}")
	if sky, plain := run(t, "skywalker", heavy), run(t, "gdnsd", heavy); sky.Away == 0 || plain.Away != 0 {
		t.Errorf("skywalker forwarded %d requests and gdnsd %d; want some and none", sky.Away, plain.Away)
	}
}

func TestSkyWalkerRoutesByPrefix(t *testing.T) {
	s := &skywalker{dns: dns{w: idleWorld(t)}, nearest: [][]int{{0, 1, 2}}}
	balancers := []regionalBalancer{{available: map[core.PodID]bool{"a": true, "b": true}}, {}, {open: true}}
	s.balancers = map[core.ModelName][]regionalBalancer{"": balancers}
	job := func(prompt int) engine.Job {
		return engine.Job{Prompt: prompt, Prefixes: []gpu.Prefix{{Name: 1, Tokens: 100}}}
	}
	wantPod := func(why string, j engine.Job, activeA, activeB, want int) {
		t.Helper()
		if got, _ := s.ChoosePod(0, j, []engine.Pod{{ID: "a", Active: activeA}, {ID: "b", Active: activeB}}); got != want {
			t.Errorf("%s: got pod %d, want %d", why, got, want)
		}
	}
	wantPod("no match", job(150), 1, 0, 1)
	wantPod("a long match beats load", job(150), 0, 9, 1)
	wantPod("load beats a short match", job(1000), 0, 9, 0)
	balancers[0].available = nil
	wantPod("no pod is available", job(150), 0, 0, -1)

	wantRegion := func(why string, j engine.Job, want int) {
		t.Helper()
		if got, ok := s.ChooseRegion(0, j); !ok || got != want {
			t.Errorf("%s: got region %d, %t; want %d", why, got, ok, want)
		}
	}
	wantRegion("only one is open", job(150), 2)
	balancers[1].open = true
	wantRegion("a match beats distance", job(150), 2)
	wantRegion("no match", engine.Job{Prompt: 150}, 1)
}

// idleWorld returns a finished world, for policies that need its random numbers.
func idleWorld(t *testing.T) (world *engine.World) {
	t.Helper()
	d, err := simulations.Parse("test.yaml", []byte("{for: 2s, warm: 1s}"))
	if err == nil {
		_, err = engine.Watch(t.Context(), d, gdnsd(), engine.Observer{Begin: func(w *engine.World) { world = w }})
	}
	if err != nil {
		t.Fatal(err)
	}
	return world
}

func TestPrefixIndexEvictsOldest(t *testing.T) {
	var x prefixIndex[int]
	job := func(name int) engine.Job {
		return engine.Job{Prefixes: []gpu.Prefix{{Name: uint64(name), Tokens: 16}}}
	}
	for name := range maxPrefixRecords + 1 {
		x.add(0, job(name))
	}
	if oldest, next := x.match(0, job(0)), x.match(0, job(1)); oldest != 0 || next != 16 {
		t.Errorf("the oldest prefix matches %d tokens and the next %d; want 0 and 16", oldest, next)
	}
}
