package retry_test

import (
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
)

const llama = "llama"

func TestEachCauseCountsAgainstItsLimit(t *testing.T) {
	for cause, c := range map[retry.Cause]struct{ isMiss, isReplay bool }{
		retry.Busy: {isMiss: true}, retry.BusyTold: {isMiss: true},
		retry.Lost: {isReplay: true}, retry.Aborted: {isReplay: true},
		retry.Told: {}, retry.Ailing: {}, retry.Erred: {},
	} {
		x := arrive(new(retry.Budgets), "")
		n := spend(3, func() bool { return x.Charge(at(1), cause) })
		if want := map[bool]int{true: 2, false: 3}[c.isMiss]; n != want {
			t.Errorf("cause %d: %d retries, want %d", cause, n, want)
		}
		if x.Replayed() != c.isReplay || x.Repeatable() == c.isReplay {
			t.Errorf("cause %d: replayed is %v, and repeatable is %v", cause, x.Replayed(), x.Repeatable())
		}
		if x.Renew(); !x.Repeatable() || x.Replayed() {
			t.Errorf("cause %d: the next request inherits the replays", cause)
		}
	}
}

// TestBudgetsArePerModel checks that budgets are shared by requests and separate per model.
func TestBudgetsArePerModel(t *testing.T) {
	for _, cause := range []retry.Cause{retry.Lost, retry.Busy, retry.BusyTold, retry.Told, retry.Ailing, retry.Erred} {
		var budgets retry.Budgets
		ask := func(m core.ModelName) bool {
			x := &retry.Tries{Budgets: &budgets, Model: m, Replays: 1, Misses: 8}
			x.Begin(at(0), &core.Request{Model: m})
			return x.Charge(at(1), cause)
		}
		if n := spend(9, func() bool { return ask(llama) }); n != 3 {
			t.Errorf("cause %d: %d requests are tried again, want 3", cause, n)
		}
		if !ask("mistral") {
			t.Errorf("cause %d: another model's budget is spent, too", cause)
		}
	}
}

// TestLossBudgetExcludesFinishedRequests counts requests in and out.
func TestLossBudgetExcludesFinishedRequests(t *testing.T) {
	var budgets retry.Budgets
	for range 100 {
		arrive(&budgets, "")
	}
	for range 50 {
		budgets.End(llama)
	}
	if n := spend(100, func() bool { return budgets.Death(at(1), llama) }); n != 15 {
		t.Errorf("%d of 50 running may be repeated, want 15", n)
	}
}
