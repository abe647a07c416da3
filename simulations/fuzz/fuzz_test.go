package fuzz

import (
	"context"
	"os"
	"path/filepath"
	"reflect"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // as in rhumb drill run: simulations allocate heavily
	goleak.VerifyTestMain(m)
}

func TestDraw(t *testing.T) {
	kinds := map[simulations.Do]bool{}
	for seed := range uint64(300) {
		d, err := Draw(seed)
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range d.Timeline {
			kinds[f.Do] = true
		}
		if d.For > 4*time.Minute || lastFaultEnd(d)+convergeTime(d)+finalWindow > d.For {
			t.Errorf("seed %d: %s, calm at %s", seed, d.For, lastFaultEnd(d))
		}
		text, err := d.YAML()
		if err != nil {
			t.Fatal(err)
		}
		again, err := simulations.Parse(d.Name+".yaml", text)
		same, _ := Draw(seed)
		if err != nil || !reflect.DeepEqual(again, d) || !reflect.DeepEqual(same, d) {
			t.Errorf("seed %d: drill changed after a YAML round trip or regeneration: %v", seed, err)
		}
	}
	if want := len(simulations.Faults) - 3; len(kinds) != want || kinds[simulations.Freeze] || kinds[simulations.Fatal] || kinds[simulations.Link] {
		t.Errorf("%d kinds of fault, want %d (all but freeze, fatal and link): %v", len(kinds), want, kinds)
	}
}

// TestFuzzKnownGoodSeeds fuzzes briefly with seeds that are known to pass.
func TestFuzzKnownGoodSeeds(t *testing.T) {
	slowtest.SkipShort(t, "it runs many drills")
	report, err := Run(context.Background(), Options{Drills: 8, Seed: 50, Workers: 2, Keep: t.TempDir()})
	if err != nil || report.Drills != 8 || report.Requests < 5000 || len(report.Failed) > 0 {
		t.Errorf("%s, %v", report, err)
	}
}

// silentPolicy is a buggy director that stops answering while a region is drained.
type silentPolicy struct {
	engine.Rhumb
	w *engine.World
}

func (n *silentPolicy) Begin(w *engine.World) {
	n.w = w
	n.Rhumb.Begin(w)
}

func (n *silentPolicy) Answer(ns int, q engine.Question) (engine.Answer, bool) {
	for i := range n.w.Places() {
		if r, ok := n.w.Report(i, q.Model); ok && r.Drained {
			return engine.Answer{TTL: time.Second}, true
		}
	}
	return n.Rhumb.Answer(ns, q)
}

// unboundPolicy is a buggy director that ignores the geography of a name.
type unboundPolicy struct{ engine.Rhumb }

func (p *unboundPolicy) Answer(ns int, q engine.Question) (engine.Answer, bool) {
	q.Host = ""
	return p.Rhumb.Answer(ns, q)
}

// firstRegionPolicy is a buggy director that sends every client to the first region.
type firstRegionPolicy struct{ engine.Rhumb }

func (*firstRegionPolicy) Answer(int, engine.Question) (engine.Answer, bool) {
	return engine.Answer{Regions: []int{0}, TTL: time.Second}, true
}

func TestFailuresBesideFreeSlotsAreFound(t *testing.T) {
	d, err := simulations.Parse("idle.yaml", []byte(`
for: 2m
world:
  forward: false
  regions:
    - {name: eu, at: aws/eu-west-1, models: [{name: llama, pods: 2, slots: 8}]}
    - {name: us, at: aws/us-east-1, models: [{name: llama, pods: 2, slots: 8}]}
clients: {sdk: {by: redirect, reuse: 0s, retries: 0, first: 10s}}
load: [{fill: 0.7, prompt: {median: 100}}]`))
	if err != nil {
		t.Fatal(err)
	}
	_, all, err := run(t.Context(), d, injectedBug{policy: &firstRegionPolicy{}})
	if !slices.ContainsFunc(all, func(v Violation) bool { return strings.Contains(v.What, "slots were free") }) {
		t.Errorf("got %v, %v", all, err)
	}
}

func TestPromptOutsideItsGeographyIsFound(t *testing.T) {
	d, err := simulations.Parse("bound.yaml", []byte(`
for: 10s
warm: 0s
world: {regions: [{name: eu, at: aws/eu-west-1, geographies: [eu]}, {name: us, at: aws/us-east-1}]}
load: [{fill: 1, geography: eu}]`))
	if err != nil {
		t.Fatal(err)
	}
	for want, bug := range map[bool]injectedBug{false: {}, true: {policy: &unboundPolicy{}}} {
		result, all, err := run(t.Context(), d, bug)
		if err != nil {
			t.Fatal(err)
		}
		if found := slices.ContainsFunc(all, func(v Violation) bool { return v.Invariant == Resident }); found != want || result.Requests == 0 {
			t.Errorf("with a bug: %v; got %v in %d requests", want, all, result.Requests)
		}
	}
}

func TestBoundRequestsOverflowOnlyToTheirOwnProviders(t *testing.T) {
	d, err := simulations.Parse("hosted.yaml", []byte(`
for: 10s
warm: 0s
world:
  regions: [{name: eu, at: aws/eu-west-1, geographies: [eu], models: [{name: llama, pods: 1, slots: 4}]}]
  providers: [{name: far, geographies: [us]}, {name: near, geographies: [eu], concurrency: 2}]
load: [{fill: 2}, {fill: 2, geography: eu}]`))
	if err != nil {
		t.Fatal(err)
	}
	seen := map[string]bool{}
	_, all, err := run(t.Context(), d, injectedBug{tamper: func(o *engine.Observer) {
		check := o.Hosted
		o.Hosted = func(id uint64, l *simulations.Load, p *simulations.Provider) {
			seen[l.Geography+">"+p.Name] = true
			check(id, l, &d.World.Providers[0])
		}
	}})
	if want := map[string]bool{">far": true, "eu>near": true}; err != nil || !reflect.DeepEqual(seen, want) {
		t.Errorf("requests went %v, want %v: %v", seen, want, err)
	}
	if len(all) != 1 || all[0].Invariant != Resident {
		t.Errorf("with every request reported at the wrong provider, got %v", all)
	}
}

func TestPanicNamesItsSeed(t *testing.T) {
	bug := injectedBug{tamper: func(o *engine.Observer) {
		o.Begin = func(*engine.World) { panic("planted") }
	}}
	_, err := Run(t.Context(), Options{Seed: 7, Drills: 1, bug: bug})
	if err == nil || !strings.Contains(err.Error(), "seed 7: panic: planted") {
		t.Errorf("got %v", err)
	}
}

// TestPlantedBugs checks that injected bugs are found and minimized.
func TestPlantedBugs(t *testing.T) {
	slowtest.SkipShort(t, "it runs many drills")
	for _, c := range []struct {
		name string
		seed uint64
		bug  func() injectedBug
		as   Invariant
	}{
		{"answers are empty while a region is drained", 486, func() injectedBug { return injectedBug{policy: &silentPolicy{}} }, Answered},
		{"a resumed request is never reported as ended", 499, func() injectedBug {
			return injectedBug{tamper: func(o *engine.Observer) {
				ended := o.Ended
				o.Ended = func(id uint64, r simulations.Request) {
					if !r.Resumed {
						ended(id, r)
					}
				}
			}}
		}, Conserved},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			small, v := findAndShrink(t, c.seed, c.bug, c.as)
			if len(small.Timeline) > 3 || len(small.World.Regions) > 3 || v.Invariant != c.as {
				text, _ := small.YAML()
				t.Errorf("%s is shown by %d faults in %d regions:\n%s", v, len(small.Timeline), len(small.World.Regions), text)
			}
		})
	}
}

// findAndShrink generates a drill that exposes a bug, and minimizes it.
func findAndShrink(t *testing.T, seed uint64, bug func() injectedBug, as Invariant) (*simulations.Drill, Violation) {
	shows := func(d *simulations.Drill) (Violation, bool) {
		_, all, err := run(context.Background(), d, bug())
		if err != nil {
			t.Fatal(err)
		}
		i := slices.IndexFunc(all, func(v Violation) bool { return v.Invariant == as })
		if i < 0 {
			return Violation{}, false
		}
		return all[i], true
	}
	d, err := Draw(seed)
	if err != nil || len(d.Timeline) < 4 {
		t.Fatalf("%d faults, %v", len(d.Timeline), err)
	}
	v, ok := shows(d)
	if !ok {
		t.Fatal("not found")
	}
	return shrink(context.Background(), d, v, 40, shows)
}

// TestFound replays past findings.
func TestFound(t *testing.T) {
	files, err := filepath.Glob("testdata/*.yaml")
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			t.Parallel()
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			d, err := simulations.Parse(file, text)
			if err != nil {
				t.Fatal(err)
			}
			_, violations, err := run(context.Background(), d, injectedBug{})
			if err != nil || len(violations) > 0 {
				t.Error(violations, err)
			}
			if !strings.HasPrefix(string(text), "# ") {
				t.Error("drill lacks a comment that describes the finding")
			}
		})
	}
}
