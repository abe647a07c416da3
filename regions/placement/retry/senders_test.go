package retry_test

import (
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
)

// arrive registers a request with the given key.
func arrive(budgets *retry.Budgets, key string) *retry.Tries {
	t := &retry.Tries{Budgets: budgets, Model: llama, Replays: 1, Misses: 2}
	t.Begin(at(0), &core.Request{Model: llama, Key: key})
	return t
}

// flood sends invalid requests with the given keys in turn, and returns how many were retried.
func flood(budgets *retry.Budgets, requests int, keys ...string) (retried int) {
	for i := range requests {
		if arrive(budgets, keys[i%len(keys)]).Charge(at(0), retry.Erred) {
			retried++
		}
	}
	return retried
}

func TestInvalidRequestsLeaveRetriesForOthers(t *testing.T) {
	for _, requests := range []int{10, 2000} {
		var budgets retry.Budgets
		arrive(&budgets, "good")
		if got, most := flood(&budgets, requests, "bad"), max(3, requests/20); got == 0 || got >= most {
			t.Errorf("%d of %d invalid requests were retried, want some, and fewer than %d", got, requests, most)
		}
		for i := range 50 {
			good := arrive(&budgets, "good")
			if !good.Charge(at(0), retry.Erred) {
				t.Fatalf("after %d invalid requests, request %d of another key is not retried", requests, i)
			}
			good.Refund(at(0))
		}
	}
}

func TestSendersShareOneBudget(t *testing.T) {
	if got := flood(new(retry.Budgets), 2000, "only"); got != 100 {
		t.Errorf("the only sender had %d retries in 2,000 requests, want the whole 5%%", got)
	}
	if got := flood(new(retry.Budgets), 2000, "a", "b", "c", "d", "e"); got > 100 {
		t.Errorf("five senders had %d retries in 2,000 requests, want at most 5%%", got)
	}
}
