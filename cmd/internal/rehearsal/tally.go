package rehearsal

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/simulations"
)

// tally collects the result of a game day.
type tally struct {
	drill    *simulations.Drill
	ramp     time.Duration
	recorder *simulations.Recorder
	keys     keys
	doubtful []request // failures that count unless they turn out to be one key's own
	// traffic holds each model's requests by the second of their arrival. Those of all models have the empty name.
	traffic map[regions.ModelName][]simulations.Second
}

func newTally(d *simulations.Drill, ramp time.Duration) *tally {
	var ids []regions.ID
	for _, r := range d.World.Regions {
		ids = append(ids, r.Name)
	}
	t := &tally{drill: d, ramp: ramp, recorder: simulations.NewRecorder(d, ids), keys: newKeys(d), traffic: map[regions.ModelName][]simulations.Second{}}
	for _, e := range append(slices.Clone(d.Want), simulations.Expectation{}) {
		seconds := make([]simulations.Second, d.For/time.Second)
		for i := range seconds {
			seconds[i].Served = make([]int, len(ids))
		}
		t.traffic[e.Model] = seconds
	}
	return t
}

func (t *tally) add(now time.Duration, fresh []request, all []adminapi.Region) {
	for _, r := range fresh {
		t.keys.note(&r)
		if r.mayBeOwn {
			t.doubtful = append(t.doubtful, r)
		} else {
			t.count(r.Request)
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

func (t *tally) count(r simulations.Request) {
	t.recorder.Request(r)
	for _, model := range []regions.ModelName{"", r.Model} {
		if seconds := t.traffic[model]; seconds != nil && r.Arrived < t.drill.For {
			s := &seconds[max(0, r.Arrived/time.Second)]
			s.Requests++
			if r.Region >= 0 {
				s.Served[r.Region]++
			}
		}
	}
}

// result returns what clients saw, with the checks of the probes too. Without clients it is what the probes saw.
func (t *tally) result(probes *simulations.Result, ended time.Duration, stopped error) *simulations.Result {
	for _, r := range t.keys.withoutOwnErrors(t.doubtful) {
		t.count(r.Request)
	}
	out := t.recorder.Result(probes.Policy, true)
	out.Events = probes.Events
	switch {
	case probes.Requests == 0:
	case out.Requests == 0:
		out = probes
		t.traffic[""] = probes.Seconds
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
	if requests, _ := sum(t.traffic[""], 0, t.drill.For, 0); requests == 0 {
		return []simulations.Check{{What: "traffic is seen", Note: "no client sent a request; run it while the fleet is in use"}}
	}
	for _, f := range t.drill.Timeline {
		region := t.drill.World.Regions[regionIndex(t.drill, string(f.Region))]
		for _, model := range slices.Sorted(maps.Keys(t.traffic)) {
			isThere := model == "" || slices.ContainsFunc(region.Models, func(m simulations.Model) bool { return m.Name == model })
			if f.Do == simulations.Drain && isThere {
				out = append(out, t.moved(&f, model))
			}
		}
	}
	return out
}

// settled returns the second half of the time for which a fault is in full effect.
func (t *tally) settled(f *simulations.Fault) (from, to time.Duration) {
	to = endOf(t.drill, f)
	return (f.At + t.ramp + to) / 2, to
}

func (t *tally) moved(f *simulations.Fault, model regions.ModelName) simulations.Check {
	const remainder = 0.1 // of the region's share, for clients that keep an old address
	region := regionIndex(t.drill, string(f.Region))
	from, to := t.settled(f)
	allBefore, before := sum(t.traffic[model], 0, f.At+time.Second, region)
	allAfter, after := sum(t.traffic[model], from, to, region)
	c := simulations.Check{What: fmt.Sprintf("share of %s in %s traffic falls by 90%%", f.Region, nameOf(model)), Model: model, Value: after / max(1, allAfter)}
	switch {
	case before == 0:
		c.Note = "the region served no request before the drain, so nothing was proved"
	case allAfter == 0:
		c.Note = "no request arrived during the drain, so nothing was proved"
	case c.Value > remainder*before/allBefore:
		c.Note = "the drained region kept its clients, so nothing was proved"
	default:
		c.Held = true
	}
	return c
}

func nameOf(model regions.ModelName) string {
	if model == "" {
		return "all"
	}
	return string(model)
}

// sum counts the requests that arrived in a period, and those of them that a region served.
func sum(seconds []simulations.Second, from, to time.Duration, region int) (all, served float64) {
	end := min(len(seconds), int(to/time.Second))
	for _, s := range seconds[min(end, int(from/time.Second)):end] {
		all += float64(s.Requests)
		served += float64(s.Served[region])
	}
	return all, served
}
