package peaks

import (
	"fmt"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/sizing/requirements"
)

func TestModelsOnTheSamePodsTakeTurns(t *testing.T) {
	r := newRig()
	r.sample(core.ModelStatus{Name: "a", PoolID: 1}, core.ModelStatus{Name: "b", PoolID: 1}, core.ModelStatus{Name: "c", PoolID: 2})
	model := func(name string, rate float64, isUnproven bool) Model {
		return Model{Name: name, Peak: Peak{Rate: rate}, Pools: []Pool{{Region: "eu", Throughput: 10, Unproven: isUnproven}}}
	}
	all := []Model{model("a", 3, false), model("b", 1, true), model("c", 1, false)}
	r.divideLocked(all)
	for i, want := range []string{"7.5 [b] true", "2.5 [] true", "10.0 [] false"} {
		p := &all[i].Pools[0]
		if got := fmt.Sprintf("%.1f %v %t", p.Throughput, p.Untested, p.MayCarryMore()); got != want {
			t.Errorf("%s: got %s, want %s", all[i].Name, got, want)
		}
	}
}

func TestTheHighestLoadIsThePeakOfAWeek(t *testing.T) {
	r := newRig()
	r.run(2*time.Minute, 12, 0)
	for _, step := range []struct {
		pause, length time.Duration
		rate          int
		want          string
	}{{0, 2 * time.Minute, 1, "12"}, {0, 2 * Step, 18, "18"}, {9 * day, 2 * time.Minute, 2, "2"}} {
		r.now = r.now.Add(step.pause)
		r.run(step.length, step.rate, 0)
		if got := fmt.Sprintf("%.0f", r.Loads()["m"].Highest().Rate); got != step.want {
			t.Errorf("at %d requests a second: got %s, want %s", step.rate, got, step.want)
		}
	}
}

func TestAReportForgetsARetiredModel(t *testing.T) {
	r := Report{Models: []Model{{Name: "old"}, {Name: "m"}}, Uses: []requirements.Use{{Name: "old@v2", Model: "old"}, {Name: "legal", Model: "old"}, {Name: "m", Model: "m"}}}
	r.Forget("old")
	if len(r.Models) != 1 || len(r.Uses) != 1 || r.Uses[0].Name != "m" {
		t.Errorf("got %+v", r)
	}
}
