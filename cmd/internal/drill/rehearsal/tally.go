package rehearsal

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
)

// tally collects the result of a game day.
type tally struct {
	drill    *simulations.Drill
	drains   []*drain
	recorder *simulations.Recorder
	keys     keys
	doubtful []request // failures that count unless they turn out to be one key's own
	// arrivals counts each model's requests by the second. Those of all models have the empty name.
	arrivals map[core.ModelName][]int
}

func newTally(d *simulations.Drill, drains []*drain) *tally {
	var ids []core.RegionID
	for _, r := range d.World.Regions {
		ids = append(ids, r.Name)
	}
	t := &tally{drill: d, drains: drains, recorder: simulations.NewRecorder(d, ids), keys: newKeys(d), arrivals: map[core.ModelName][]int{}}
	for _, e := range append(slices.Clone(d.Want), simulations.Expectation{}) {
		t.arrivals[e.Model] = make([]int, d.For/time.Second)
	}
	return t
}

func (t *tally) add(now time.Duration, fresh []request, all []adminapi.Region) {
	for _, r := range fresh {
		t.keys.note(&r)
		if r.mayBeOwn {
			t.doubtful = append(t.doubtful, r)
		} else {
			t.count(&r)
		}
	}
	for _, r := range all {
		var load, slots float64
		for _, m := range r.Models {
			load += float64(m.InFlight) + float64(m.Queued)
			slots += m.Slots
		}
		if i := regionIndex(t.drill, r.ID); i >= 0 {
			t.recorder.Load(now, i, load, slots)
		}
	}
}

func (t *tally) count(r *request) {
	t.recorder.Request(r.Request)
	second := int(max(0, r.Arrived/time.Second))
	for _, model := range []core.ModelName{"", r.Model} {
		if second < len(t.arrivals[model]) {
			t.arrivals[model][second]++
		}
	}
	for _, d := range t.drains {
		d.count(r)
	}
}

// countProbes lets probes stand for the traffic of all models.
func (t *tally) countProbes(seconds []simulations.Second) {
	t.arrivals[""] = make([]int, len(seconds))
	for i, s := range seconds {
		t.arrivals[""][i] = s.Requests
		for _, d := range t.drains {
			d.add("", time.Duration(i)*time.Second, share{float64(s.Requests), float64(s.Served[d.region])})
		}
	}
}

// result returns what clients saw, with the checks of the probes too. Without clients it is what the probes saw.
func (t *tally) result(probes *simulations.Result, ended time.Duration, stopped error) *simulations.Result {
	for _, r := range t.keys.withoutOwnErrors(t.doubtful) {
		t.count(&r)
	}
	out := t.recorder.Result(probes.Policy, true)
	out.Events = probes.Events
	switch {
	case probes.Requests == 0:
	case out.Requests == 0:
		out = probes
		t.countProbes(probes.Seconds)
	default:
		for _, c := range probes.Checks {
			if c.Model == "" {
				c.What = "probes: " + c.What
				out.Checks = append(out.Checks, c)
			}
		}
	}
	if stopped == nil {
		out.Checks = append(out.Checks, t.proofs()...)
		return out
	}
	out.Events = append(out.Events, simulations.Event{At: ended, What: stopped.Error()})
	note := fmt.Sprintf("the drill ended after %s", ended.Round(time.Second))
	for i := range out.Checks {
		if c := &out.Checks[i]; c.Held { // a partial run cannot confirm a check
			c.Held = false
			c.Note = note
		}
	}
	out.Checks = append(out.Checks, simulations.Check{What: "the drill runs to its end", Note: note})
	return out
}

// proofs checks that requests were seen, and that each drain moved those of the models that expectations name.
func (t *tally) proofs() (out []simulations.Check) {
	if t.requests("", 0, t.drill.For) == 0 {
		return []simulations.Check{{What: "traffic is seen", Note: "no client sent a request; run it while the fleet is in use"}}
	}
	for _, d := range t.drains {
		region := t.drill.World.Regions[d.region]
		for _, model := range slices.Sorted(maps.Keys(t.arrivals)) {
			isThere := model == "" || slices.ContainsFunc(region.Models, func(m simulations.Model) bool { return m.Name == model })
			if isThere && !d.hasOnlyCopy(string(model)) {
				out = append(out, d.moved(model))
			}
		}
	}
	return out
}

func nameOf(model core.ModelName) string {
	if model == "" {
		return "all"
	}
	return string(model)
}

// requests counts a model's requests that arrived in a period.
func (t *tally) requests(model core.ModelName, from, to time.Duration) (sum float64) {
	seconds := t.arrivals[model]
	end := min(len(seconds), int(to/time.Second))
	for _, n := range seconds[min(end, int(from/time.Second)):end] {
		sum += float64(n)
	}
	return sum
}
