package pool

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

var restEpoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func nthModel(i int) core.ModelName { return core.ModelName(fmt.Sprint("m", i)) }

// crowdedPool returns a pool of one pod, p, with so many ready models of two slots.
func crowdedPool(o Options, models int) *Pool {
	spec := core.Pod{ID: "p"}
	for i := range models {
		spec.Models = append(spec.Models, core.PodModel{Name: nthModel(i)})
	}
	o.DefaultSlots = 2
	p := New(o)
	p.SetPods(restEpoch, []core.Pod{spec})
	for _, m := range spec.Models {
		p.SetChecks(restEpoch, "p", m.Name, verdict.Checks{Finding: verdict.Passing})
	}
	return p
}

// TestRestingChangesNoSum compares what a selector sees with and without resting models, under random events.
func TestRestingChangesNoSum(t *testing.T) {
	const models = 40
	p, rng, now := crowdedPool(DefaultOptions(), models), rand.New(rand.NewPCG(1, 2)), restEpoch
	var leases []*Lease
	rested := 0
	for step := range 3000 {
		now = now.Add(time.Duration(rng.IntN(60)) * time.Millisecond)
		switch name := nthModel(rng.IntN(models)); rng.IntN(7) {
		case 0:
			if l, _ := p.Claim(now, core.Query{Request: core.Request{Model: name}}); l != nil {
				leases = append(leases, l)
			}
		case 1, 2:
			if len(leases) > 0 {
				leases[0].Done(now, core.Outcome{End: core.EndServed})
				leases = leases[1:]
			}
		case 3:
			p.SetPeers(now, "peer", []core.PodLoad{{Pod: "p", Model: name, InFlight: uint32(rng.IntN(3))}})
		case 4:
			p.SetFacts(now, "p", name, core.Facts{At: now, Engine: nthModel(rng.IntN(models)), Active: rng.IntN(5) / 4, Waiting: -1})
		case 5:
			p.SetChecks(now, "p", name, verdict.Checks{Finding: []verdict.Finding{verdict.NotReady, verdict.Passing, verdict.Passing}[rng.IntN(3)]})
		default:
			p.Tick(now)
		}
		pod := p.pods.byID["p"]
		s := pod.backend(nthModel(rng.IntN(models)))
		if len(slices.Collect(pod.groups.eachAwake)) < models/2 {
			rested++
		}
		got, _ := s.candidate(now, s.open())
		if step%10 == 0 {
			pod.wakeAll()
			if want, _ := s.candidate(now, s.open()); got.InFlight != want.InFlight || got.Slots != want.Slots {
				t.Fatalf("step %d: %d requests in %v slots, want %d in %v", step, got.InFlight, got.Slots, want.InFlight, want.Slots)
			}
			p.pods.settle(now, false)
			for _, m := range p.models.byName {
				p.models.wake(m)
			}
		}
	}
	if rested < 1000 {
		t.Errorf("most models rested in only %d steps", rested)
	}
}

func TestRequestVisitsOnlyModelsInUse(t *testing.T) {
	o := DefaultOptions()
	var freed []core.ModelName
	o.OnFree = func(name core.ModelName) { freed = append(freed, name) }
	p, now := crowdedPool(o, 1000), restEpoch.Add(time.Minute)
	for i := range 500 {
		p.SetFacts(now, "p", nthModel(i), core.Facts{Engine: "m1", Active: -1, Waiting: -1})
	}
	first, _ := p.Claim(now, core.Query{Request: core.Request{Model: "m1"}})
	p.Claim(now, core.Query{Request: core.Request{Model: "m1"}})
	if _, refusal := p.Claim(now, core.Query{Request: core.Request{Model: "m2"}}); refusal != Full {
		t.Fatalf("a model on a full engine: %v", refusal)
	}
	p.Tick(now.Add(time.Second))
	freed = nil
	first.Done(now.Add(time.Second), core.Outcome{End: core.EndServed})
	awake := len(slices.Collect(p.pods.byID["p"].groups.eachAwake))
	if !slices.Equal(freed, []core.ModelName{"m2", "m1"}) || len(p.models.awake) != 2 || awake != 2 {
		t.Errorf("freed %v, with %d models and %d backends awake", freed, len(p.models.awake), awake)
	}
	if got := p.ModelsInUse("p"); !slices.Equal(got, []core.ModelName{"m1"}) {
		t.Errorf("in use: %v", got)
	}
}

func BenchmarkRequestAmongModels(b *testing.B) {
	for _, models := range []int{1, 1000, 8192} {
		b.Run(fmt.Sprint(models), func(b *testing.B) {
			o := DefaultOptions()
			o.OnFree = func(core.ModelName) {}
			p, now := crowdedPool(o, models), restEpoch
			for b.Loop() {
				now = now.Add(10 * time.Microsecond)
				l, _ := p.Claim(now, core.Query{Request: core.Request{Model: "m0"}})
				l.Done(now, core.Outcome{End: core.EndServed})
			}
		})
	}
}
