package budget_test

import (
	"testing"

	"github.com/rhumb-lb/rhumb/regions/placement/budget"
)

const llama = "llama"

// tries returns the Tries of a new request with fresh budgets.
func tries() *budget.Tries {
	t := &budget.Tries{Budgets: &budget.Models{}, Model: llama, Replays: 1, Misses: 2}
	t.Budgets.Begin(at(0), llama)
	return t
}

// TestRetryConditions checks each kind of failure with all retry conditions met, and with each
// one violated.
func TestRetryConditions(t *testing.T) {
	all := budget.Attempt{Resendable: true, Repeatable: true}
	for how, c := range map[budget.How]struct {
		again                                bool
		resendable, repeatable, shown, heard bool // conditions that affect the decision
		misses                               bool // it counts as a miss
	}{
		budget.Ended:     {},
		budget.NoRoom:    {again: true, resendable: true},
		budget.NotBegun:  {again: true, resendable: true, misses: true},
		budget.Unwritten: {again: true, resendable: true, misses: true},
		budget.Unreached: {again: true, resendable: true, misses: true},
		budget.Draining:  {again: true, misses: true},
		budget.Busy:      {again: true, repeatable: true, misses: true},
		budget.BusyTold:  {again: true, repeatable: true, misses: true},
		budget.Told:      {again: true, repeatable: true, shown: true, heard: true, misses: true},
		budget.Ailing:    {again: true, repeatable: true, heard: true},
		budget.Failed:    {again: true, repeatable: true, heard: true},
		budget.Lost:      {again: true, repeatable: true, shown: true},
	} {
		for what, against := range map[string]struct {
			change func(*budget.Attempt)
			stops  bool
		}{
			"nothing":    {func(*budget.Attempt) {}, false},
			"resendable": {func(a *budget.Attempt) { a.Resendable = false }, c.resendable},
			"repeatable": {func(a *budget.Attempt) { a.Repeatable = false }, c.repeatable},
			"shown":      {func(a *budget.Attempt) { a.Shown = true }, c.shown},
			"doubted":    {func(a *budget.Attempt) { a.Doubted = true }, c.heard},
		} {
			a := all
			a.How = how
			against.change(&a)
			x := tries()
			if got, want := x.Again(at(1), a), c.again && !against.stops; got != want {
				t.Errorf("how %d, against it %s: again is %v", how, what, got)
			}
			if x.Replayed() != (how == budget.Lost && !against.stops) {
				t.Errorf("how %d, against it %s: replayed is %v", how, what, x.Replayed())
			}
		}
		x := tries()
		a := all
		a.How = how
		n := spend(3, func() bool { return x.Again(at(1), a) })
		if want := map[bool]int{true: 2, false: 3}[c.misses]; c.again && n != want {
			t.Errorf("how %d: %d times, want %d", how, n, want)
		}
	}
}

// TestBudgetsArePerModel checks that budgets are shared by requests and separate per
// model.
func TestBudgetsArePerModel(t *testing.T) {
	for how, least := range map[budget.How]int{budget.Lost: 3, budget.Unreached: 3, budget.Busy: 3, budget.BusyTold: 3, budget.Told: 3, budget.Ailing: 3, budget.Failed: 3} {
		var models budget.Models
		models.Begin(at(0), llama)
		models.Begin(at(0), "mistral")
		ask := func(m string) bool {
			x := &budget.Tries{Budgets: &models, Model: "llama", Replays: 1, Misses: 8}
			if m == "mistral" {
				x.Model = "mistral"
			}
			return x.Again(at(1), budget.Attempt{How: how, Resendable: true, Repeatable: true})
		}
		if n := spend(9, func() bool { return ask("llama") }); n != least {
			t.Errorf("how %d: %d requests are tried again, want %d", how, n, least)
		}
		if !ask("mistral") {
			t.Errorf("how %d: another model's budget is spent, too", how)
		}
	}
}

// TestReservedRetryIsChargedOnce checks that a retry reserved by the watchdog is not charged
// again.
func TestReservedRetryIsChargedOnce(t *testing.T) {
	x := tries()
	for x.Budgets.Death(at(1), llama) {
		continue
	}
	lost := budget.Attempt{How: budget.Lost, Repeatable: true}
	if x.Again(at(2), lost) {
		t.Error("there was a budget left")
	}
	lost.Paid = true
	if !x.Again(at(2), lost) {
		t.Error("what was paid is not given")
	}
	if x.Repeatable() {
		t.Error("it may be sent a third time")
	}
	x.Renew()
	if !x.Repeatable() || x.Replayed() {
		t.Error("the next request is held to what was of the last")
	}
}

// TestLossBudgetExcludesFinishedRequests counts requests in and out.
func TestLossBudgetExcludesFinishedRequests(t *testing.T) {
	var models budget.Models
	for range 100 {
		models.Begin(at(0), llama)
	}
	for range 50 {
		models.End(llama)
	}
	if n := spend(100, func() bool { return models.Death(at(1), llama) }); n != 15 {
		t.Errorf("%d of 50 running may be repeated, want 15", n)
	}
}
