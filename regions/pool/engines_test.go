package pool_test

import (
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

func TestModelsOnOneEngineShareItsSlots(t *testing.T) {
	var woken []core.ModelName
	o := pool.DefaultOptions()
	o.Infer, o.OnFree = true, func(m core.ModelName) { woken = append(woken, m) }
	p := readyWith(o, "a=bls,llama,other")
	for model, engine := range map[core.ModelName]core.ModelName{"bls": "llm", "llama": "llm", "other": "other"} {
		p.SetFacts(epoch, "a", model, core.Facts{Slots: 64, Source: core.SlotsReported, Engine: engine, Active: -1, Waiting: -1})
	}
	var last *pool.Lease
	for range 40 {
		claim(t, p, "other")
		last = claim(t, p, "bls")
	}
	if got, status := room(p, epoch), p.Models(epoch, nil)[1]; got != 24 || status.Slots != core.Slots(24) {
		t.Errorf("room for %d requests and %d milli-slots, want 24 slots", got, status.Slots)
	}
	woken = nil
	last.Done(epoch, core.Outcome{End: core.EndServed})
	if want := []core.ModelName{"llama", "other", "bls"}; !slices.Equal(woken, want) {
		t.Errorf("the freed slot is offered to %v, want %v", woken, want)
	}
}

func TestOnlyARunningSequencePassesTheLimit(t *testing.T) {
	for name, c := range map[string]struct {
		hasBatcher, starts bool
		want               pool.Refusal
	}{
		"a later step":              {true, false, pool.Claimed},
		"a start":                   {true, true, pool.Full},
		"a model without sequences": {false, false, pool.Full},
	} {
		p := inferring("a=llama:1")
		p.SetFacts(epoch, "a", "llama", core.Facts{Sequences: c.hasBatcher})
		claim(t, p, "llama")
		state := core.State{Kind: core.StateSequence, ID: "7", Creates: c.starts}
		if _, got := p.Claim(epoch, core.Query{Request: core.Request{Model: "llama", State: state}}); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

// During a migration, another proxy sends to the same pods without any limit.
func TestForeignQueueDoesNotLockTheAgentOut(t *testing.T) {
	p := inferring("a=llama")
	for _, now := range []time.Time{at(time.Second), at(2 * time.Second)} {
		p.SetFacts(now, "a", "llama", core.Facts{Batch: 8, Active: -1, Waiting: 500, At: now})
	}
	if got := room(p, at(2*time.Second)); got != 16 {
		t.Errorf("room for %d requests, want two batches of 8", got)
	}
}

func TestNewPodDoesNotGetTheWholeQueueOfFullOnes(t *testing.T) {
	p := inferring("a=llama b=llama")
	for _, now := range []time.Time{at(time.Second), at(2 * time.Second)} {
		p.SetFacts(now, "a", "llama", core.Facts{Active: 16, Waiting: 4, At: now})
	}
	if got := room(p, at(2*time.Second)); got != 32 {
		t.Errorf("room for %d requests, want twice what the full pod runs", got)
	}
}

func TestEngineKeepsItsSlotsWhileOneOfItsModelsIsOut(t *testing.T) {
	p := inferring("a=bls,ensemble,llama")
	for model, engine := range map[core.ModelName]core.ModelName{"bls": "llm", "ensemble": "llm", "llama": "llama"} {
		p.SetFacts(epoch, "a", model, core.Facts{Slots: 8, Source: core.SlotsReported, Engine: engine, Active: -1, Waiting: -1})
	}
	p.SetChecks(epoch, "a", "bls", verdict.Checks{Finding: verdict.Unanswered, Since: epoch})
	if status := p.Models(epoch, nil)[0]; status.Slots != 0 {
		t.Fatalf("bls is still in rotation: %s", show(p))
	}
	for range 8 {
		claim(t, p, "ensemble")
	}
	if got := room(p, epoch); got != 8 {
		t.Errorf("the model on another engine has room for %d requests, want 8", got)
	}
}
