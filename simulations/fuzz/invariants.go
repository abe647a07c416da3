package fuzz

import (
	"context"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine"
)

// Invariant names a property that must hold in every drill.
type Invariant string

// The invariants.
const (
	// Answered requires a director that knows of a model to answer for it, and only with
	// regions that have served it.
	Answered Invariant = "answered"
	// Conserved requires each request to end exactly once, after a bounded number of attempts, and
	// to release every resource that it held.
	Conserved Invariant = "conserved"
	// Drained forbids routing new clients to a region known to be drained while another is
	// healthy.
	Drained Invariant = "drained"
	// Spilled requires agents to forward a request to another region at most once, and to stay
	// within their budgets for such spillover. A request for which the agent has no local pod is
	// exempt from the budget.
	Spilled Invariant = "spilled"
	// Planned requires plans to be independent of input order and clock offset, and not to
	// overload a region while another has capacity.
	Planned Invariant = "planned"
	// Calm forbids planned shares from oscillating under steady conditions.
	Calm Invariant = "calm"
	// Converged requires recovery after the last fault, given enough capacity: no errors,
	// correct health states on all directors, and traffic that matches the plan.
	Converged Invariant = "converged"
	// Repeated requires gateways to stay within their retry budgets.
	Repeated Invariant = "repeated"
	// Spared requires a region whose pods fail or stall to stop costing requests within 20 s, while other
	// regions are healthy and have room.
	Spared Invariant = "spared"
	// Resident forbids a request that is bound to a geography from reaching any region or provider outside it.
	Resident Invariant = "resident"
	// Same requires two runs of a drill to be byte-identical.
	Same Invariant = "same"
)

// Invariants returns all invariants.
func Invariants() []Invariant {
	return []Invariant{Answered, Conserved, Drained, Spilled, Planned, Calm, Converged, Repeated, Spared, Resident, Same}
}

// Violation is an invariant that did not hold.
type Violation struct {
	Invariant Invariant     `json:"invariant"`
	At        time.Duration `json:"at"`
	What      string        `json:"what"`
}

// String implements fmt.Stringer.
func (v Violation) String() string { return fmt.Sprintf("%s at %s: %s", v.Invariant, v.At, v.What) }

// injectedBug lets tests break the policy or the observed events to verify that violations are
// detected.
type injectedBug struct {
	policy engine.Policy
	tamper func(*engine.Observer)
}

// run runs a drill with the invariant checkers attached. A panic becomes an error that names the seed.
func run(ctx context.Context, d *simulations.Drill, p injectedBug) (_ *simulations.Result, _ []Violation, err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("seed %d: panic: %v\n%s", d.Seed, cause, debug.Stack())
		}
	}()
	w := &watcher{drill: d, found: map[Invariant]bool{}}
	w.answers.begin(w)
	w.requests.begin(w)
	w.spills.begin(w)
	w.plans.begin(w)
	w.harm.begin(w)
	w.saturation = saturation{loads: map[uint64]*simulations.Load{}, busy: map[*simulations.Load][]float64{}}
	o := engine.Observer{
		Begin: func(world *engine.World) { w.world = world },
		Second: func(*engine.World) {
			w.plans.second()
			w.sampleUtilization()
		},
		End: func(*engine.World) { w.requests.end() },
		Planned: func(p engine.Planning) {
			w.answers.planned(p)
			w.plans.planned(p)
		},
		Ended: func(id uint64, r simulations.Request) {
			w.harm.ended(id, r)
			w.countFailure(id, r)
			w.requests.ended(id, r)
		},
		Answered: w.answers.answered, Began: w.requests.began, Harmed: w.harm.harmed, Reached: w.reached, Hosted: w.hosted,
		Entered: w.spills.entered, Repeated: w.spills.repeated, Spilled: w.spills.spilled,
	}
	if p.tamper != nil {
		p.tamper(&o)
	}
	if p.policy == nil {
		p.policy = &engine.Rhumb{}
	}
	result, err := engine.Watch(ctx, d, p.policy, o)
	if err != nil {
		return nil, nil, err
	}
	w.converged(result)
	return result, w.violations, nil
}

// watcher collects the violations of one run.
type watcher struct {
	drill      *simulations.Drill
	world      *engine.World
	found      map[Invariant]bool
	violations []Violation

	answers    answers
	requests   ledger
	spills     spills
	plans      plans
	harm       harm
	saturation saturation
}

// fail notes the first violation of an invariant.
func (w *watcher) fail(i Invariant, format string, args ...any) {
	if !w.found[i] {
		w.found[i] = true
		w.violations = append(w.violations, Violation{i, w.world.Now(), fmt.Sprintf(format, args...)})
	}
}
