package saltcheck

import (
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// engine has workers with a cache each. A word is a token.
type engine struct {
	block, sharedBlock int64 // of the cache that obeys the salt, and of one that ignores it; 0 if it has none
	workers            int
	failsAt, requests  int
	seen               map[[2]any]bool
	homes              map[string]int // the worker of each salt
}

func (e *engine) send(body []byte, salt string) (usage.Tokens, bool) {
	if e.seen == nil {
		e.seen, e.homes = map[[2]any]bool{}, map[string]int{}
	}
	if _, ok := e.homes[salt]; !ok {
		e.homes[salt] = len(e.homes) % max(1, e.workers)
	}
	t := usage.Tokens{Input: int64(strings.Count(string(body), " ")) + 30}
	for scope, block := range map[any]int64{salt: e.block, e.homes[salt]: e.sharedBlock} {
		key := [2]any{scope, string(body)}
		if e.seen[key] && block > 0 {
			t.Cached = max(t.Cached, t.Input/block*block)
		}
		e.seen[key] = true
	}
	e.requests++
	return t, e.requests != e.failsAt
}

func TestMeasure(t *testing.T) {
	for name, tt := range map[string]struct {
		engine engine
		want   Result
	}{
		"obeys":                       {engine{block: 16}, Obeyed},
		"obeys, with large blocks":    {engine{block: 2096}, Obeyed},
		"ignores":                     {engine{sharedBlock: 16}, Ignored},
		"ignores, with large blocks":  {engine{sharedBlock: 2096}, Ignored},
		"a second cache ignores":      {engine{block: 16, sharedBlock: 256}, Ignored},
		"eight workers ignore":        {engine{sharedBlock: 16, workers: 8}, Ignored},
		"has no cache":                {engine{}, Unknown},
		"fails the first request":     {engine{block: 16, failsAt: 1}, Unknown},
		"fails the repetition":        {engine{block: 16, failsAt: 2}, Unknown},
		"fails with the other's salt": {engine{block: 16, failsAt: 3}, Unknown},
	} {
		for api := range apis {
			e := tt.engine
			if got := Measure(api, "m", max(1, e.workers), e.send); got != tt.want {
				t.Errorf("%s on %s: the verdict is %d, want %d", name, api.Path(), got, tt.want)
			}
		}
	}
}

func TestCheckIsRenewedAndExpires(t *testing.T) {
	var c Check
	start := time.Unix(1e9, 0)
	for i, step := range []struct {
		at           time.Duration
		isDue, waits bool
		found, want  Result
	}{
		{0, true, true, Unknown, Unknown},
		{retryAfter / 2, false, false, Unknown, Unknown},
		{retryAfter, true, false, Obeyed, Obeyed}, // responses wait only once for a pod that cannot be measured
		{renewAfter, false, false, Unknown, Obeyed},
		{2 * renewAfter, true, false, Unknown, Obeyed},
		{2 * lifetime, true, false, Unknown, Unknown},
		{3 * lifetime, true, false, Obeyed, Obeyed},
		{5 * lifetime, true, true, Ignored, Ignored},
		{6 * lifetime, false, false, Unknown, Ignored},
		{5*lifetime + forgiveAfter, true, false, Obeyed, Obeyed},
	} {
		now := start.Add(step.at)
		isDue, awaited := c.Begin(now)
		if again, same := c.Begin(now); again || same != awaited {
			t.Fatalf("step %d: a second caller got %v and %v", i, again, same)
		}
		if isDue {
			c.End(now, step.found)
		}
		if got := c.Verdict(now); isDue != step.isDue || (awaited != nil) != step.waits || got != step.want {
			t.Fatalf("step %d: due: %v, awaited: %v, verdict: %d", i, isDue, awaited, got)
		}
	}
}
