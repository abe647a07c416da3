package hunt

import (
	"context"
	"fmt"
	"time"

	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine"
)

// Invariant is something that must hold in every drill, whatever happens in it.
type Invariant string

// The invariants.
const (
	// Answered: a director that has heard of a region with a model always has an answer
	// for it, which names only regions that have had the model.
	Answered Invariant = "answered"
	// Conserved: each request ends once, its attempts are bounded, and at the end nothing
	// is held any more.
	Conserved Invariant = "conserved"
	// Drained: a region of whose drain a director has heard gets no new clients from it
	// while another is fit.
	Drained Invariant = "drained"
	// Spilled: no agent exceeds its row's budget for a region but with requests that have
	// nowhere else to go, and what was sent on is not sent on again.
	Spilled Invariant = "spilled"
	// Planned: equal inputs make equal plans, in whatever order and whenever they are
	// heard; no region is given more than it can do while another has room.
	Planned Invariant = "planned"
	// Calm: while nothing happens the regions' planned shares don't swing.
	Calm Invariant = "calm"
	// Converged: a while after the last fault, with room for all, no request fails, all
	// pods and regions are back, all directors agree, and clients are where the plan wants
	// them.
	Converged Invariant = "converged"
	// Repeated: gateways repeat no more than their budgets allow.
	Repeated Invariant = "repeated"
	// Same: two runs are equal to the byte.
	Same Invariant = "same"
)

// Invariants are all of them.
func Invariants() []Invariant {
	return []Invariant{Answered, Conserved, Drained, Spilled, Planned, Calm, Converged, Repeated, Same}
}

// Violation is an invariant that did not hold.
type Violation struct {
	Invariant Invariant     `json:"invariant"`
	At        time.Duration `json:"at"`
	What      string        `json:"what"`
}

// String implements fmt.Stringer.
func (v Violation) String() string { return fmt.Sprintf("%s at %s: %s", v.Invariant, v.At, v.What) }

// Check runs a drill by Rhumb's directors and says what did not hold, the first of each
// invariant.
func Check(ctx context.Context, d *simulations.Drill) ([]Violation, error) {
	_, v, err := run(ctx, d, plant{})
	return v, err
}

// plant are faults of the engine and of directors, by which tests see that they are found.
type plant struct {
	policy engine.Policy
	tamper func(*engine.Observer)
}

// run runs a drill while it is watched.
func run(ctx context.Context, d *simulations.Drill, p plant) (*simulations.Result, []Violation, error) {
	w := &watcher{drill: d, found: map[Invariant]bool{}}
	w.answers.begin(w)
	w.requests.begin(w)
	w.spills.begin(w)
	w.plans.begin(w)
	o := engine.Observer{
		Begin: func(world *engine.World) { w.world = world },
		Second: func(*engine.World) {
			w.plans.second()
		},
		End: func(*engine.World) { w.requests.end() },
		Planned: func(p engine.Planning) {
			w.answers.planned(p)
			w.plans.planned(p)
		},
		Answered: w.answers.answered, Began: w.requests.began, Ended: w.requests.ended,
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

// watcher watches one run.
type watcher struct {
	drill      *simulations.Drill
	world      *engine.World
	found      map[Invariant]bool
	violations []Violation

	answers  answers
	requests ledger
	spills   spills
	plans    plans
}

// fail notes the first violation of an invariant.
func (w *watcher) fail(i Invariant, format string, args ...any) {
	if !w.found[i] {
		w.found[i] = true
		w.violations = append(w.violations, Violation{i, w.world.Now(), fmt.Sprintf(format, args...)})
	}
}
