package faults

import (
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// goodHistory has one request, which ran from 10 to 12 s. Each region has just enough slots.
func goodHistory() *history {
	h := &history{
		Faults: 1,
		Requests: []request{{
			ID: "r", Entry: "a", Model: "llama", PromptTokens: 5, OutputTokens: 3, Want: " x y z", Text: " x y z",
			Began: 10 * time.Second, Ended: 12 * time.Second, Pause: maxPause,
		}},
		Bills:        []usage.Record{bill("r", "paris", 5, 3)},
		Geographies:  map[string]string{"paris": "eu", "ohio": "us"},
		BoundPrompts: map[string]int64{"paris": 1, "ohio": 0},
		Clients:      map[string]int{"llama": 4},
	}
	for _, region := range []string{"paris", "ohio"} {
		h.Capacity = append(h.Capacity, capacity{"a", region, "llama", 4}, capacity{viaConnect, region, "llama", 4})
	}
	return h
}

func bill(id, region string, input, output int64) usage.Record {
	return usage.Record{ID: id, Region: region, Tokens: usage.Tokens{Input: input, Output: output}}
}

// change modifies a good history and its request.
type change func(*history, *request)

func withText(text string) change { return func(_ *history, r *request) { r.Text = text } }

func withBills(bills ...usage.Record) change { return func(h *history, _ *request) { h.Bills = bills } }

func withOutage(gateway string, kind outageKind, fromSecond, toSecond int) change {
	return func(h *history, _ *request) {
		h.Outages = []outage{{gateway, kind, time.Duration(fromSecond) * time.Second, time.Duration(toSecond) * time.Second}}
	}
}

func TestCheck(t *testing.T) {
	fail := func(_ *history, r *request) { r.Error, r.Text = "502", " x" }
	stalled := func(h *history, r *request) { h.Stalls, r.Pause = true, maxStallPause }
	pause := func(_ *history, r *request) { r.Pause++ }
	bind := func(_ *history, r *request) { r.Bound = true }
	connect := func(_ *history, r *request) { r.Entry = viaConnect }
	pair := func(h *history, _ *request) { h.Faults = 2 }
	shrinkParis := func(h *history, _ *request) { h.Capacity[0].Slots-- }
	leak := func(h *history, _ *request) { h.BoundPrompts["ohio"]++ }
	estimate := func(h *history, _ *request) { h.Bills[0].Estimated = true }
	spilled := withBills(bill("r", "paris", 5, 3), bill("r", "ohio", 0, 0))
	twice := withBills(bill("r", "paris", 5, 0), bill("r", "paris", 5, 3))
	for _, c := range []struct {
		name    string
		changes []change
		want    rule // empty for none
	}{
		{"a good run", nil, ""},
		{"a failure", []change{fail}, ruleFailed},
		{"a pause in a stall", []change{stalled}, ""},
		{"a long pause in a stall", []change{stalled, pause}, rulePaused},
		{"a long pause", []change{pause}, rulePaused},
		{"a failure and a pause under a pair", []change{fail, pause, pair}, ""},
		{"a failure with room abroad", []change{fail, shrinkParis}, ruleFailed},
		{"a bound failure with room at home", []change{fail, bind}, ruleFailed},
		{"a bound failure with room only abroad", []change{fail, bind, shrinkParis}, ""},
		{"a failure at a killed gateway", []change{fail, withOutage("a", killed, 11, 20)}, ""},
		{"a failure before the outage", []change{fail, withOutage("a", killed, 13, 20)}, ruleFailed},
		{"a failure after the outage", []change{fail, withOutage("a", killed, 1, 9)}, ruleFailed},
		{"a failure beside a killed gateway", []change{fail, withOutage("b", killed, 11, 20)}, ruleFailed},
		{"a failure through connect", []change{fail, connect, withOutage("a", killed, 11, 20)}, ruleFailed},
		{"a running request that a restart cuts", []change{fail, withOutage("a", restarted, 11, 20)}, ruleFailed},
		{"a new request during a restart", []change{fail, withOutage("a", restarted, 9, 20)}, ""},
		{"a gap", []change{pair, withText(" x z")}, ruleText},
		{"a repeat", []change{pair, withText(" x y y z")}, ruleText},
		{"a silent cut", []change{pair, withText(" x y")}, ruleText},
		{"a gap before an error", []change{pair, fail, withText(" y")}, ruleText},
		{"a bound prompt abroad", []change{pair, leak}, ruleResidency},
		{"a bound request at a gateway abroad", []change{pair, bind, spilled}, ruleResidency},
		{"a spilled request", []change{spilled}, ""},
		{"a prompt billed twice", []change{pair, twice}, ruleOverbilled},
		{"a prompt billed twice, once by estimate", []change{twice, estimate}, ruleOverbilled},
		{"a token too many", []change{withBills(bill("r", "paris", 5, 4))}, ruleOverbilled},
		{"a bill without a request", []change{withBills(bill("r", "paris", 5, 3), bill("other", "paris", 5, 1))}, ruleOverbilled},
		{"one estimate", []change{withBills(bill("r", "paris", 9, 3)), estimate}, ""},
		{"only a continuation's bill", []change{withBills(bill("r", "paris", 7, 1))}, ""},
		{"a token too few", []change{withBills(bill("r", "paris", 5, 2))}, ruleUnbilled},
		{"no bill", []change{pair, withBills()}, ruleUnbilled},
		{"no bill for a failure", []change{pair, fail, withBills()}, ""},
		{"no bill from a gateway killed just then", []change{withBills(), withOutage("a", killed, 12, 20)}, ""},
		{"no bill from a gateway killed later", []change{withBills(), withOutage("a", killed, 13, 20)}, ruleUnbilled},
		{"no bill from a gateway cut off from connect just then", []change{connect, withBills(), withOutage("a", unreachable, 12, 20)}, ""},
		{"no bill from a gateway cut off later", []change{connect, withBills(), withOutage("a", unreachable, 13, 20)}, ruleUnbilled},
		{"no bill from a frozen gateway", []change{withBills(), withOutage("a", unreachable, 12, 20)}, ruleUnbilled},
	} {
		h := goodHistory()
		for _, apply := range c.changes {
			apply(h, &h.Requests[0])
		}
		var got, want []rule
		for _, v := range check(h) {
			got = append(got, v.rule)
		}
		if c.want != "" {
			want = []rule{c.want}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", c.name, got, want)
		}
	}
}
