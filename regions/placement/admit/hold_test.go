package admit_test

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
)

// holdIfAllowed passes up a free slot for as long as it may.
func holdIfAllowed(_ time.Time, line admit.QueueState) admit.TryResult {
	if line.MayHold {
		return admit.Hold
	}
	return admit.Done
}

func TestHoldingGetsNoRequestRejected(t *testing.T) {
	for name, c := range map[string]struct {
		change   func(*admit.Options, *admit.Entry)
		holdsFor time.Duration
	}{
		"for half of its own wait":         {func(_ *admit.Options, r *admit.Entry) { r.MaxWait = 5 * time.Second }, 2 * time.Second},
		"for half of its client's timeout": {func(_ *admit.Options, r *admit.Entry) { r.Timeout = 6 * time.Second }, 2500 * time.Millisecond},
		"not with a short wait":            {func(_ *admit.Options, r *admit.Entry) { r.MaxWait = time.Millisecond }, 0},
		"not without a queue":              {func(o *admit.Options, _ *admit.Entry) { o.Bound = 0 }, 0},
		"not without memory":               {func(o *admit.Options, r *admit.Entry) { r.Memory = o.Memory }, 0},
		"not from another region":          {func(_ *admit.Options, r *admit.Entry) { r.From = "eu" }, 0},
	} {
		o := admit.DefaultOptions()
		req := admit.Entry{Request: core.Request{Model: "llama", Prefix: []uint64{1}}}
		c.change(&o, &req)
		lines := admit.NewQueues(o)
		began := time.Unix(1e9, 0)
		_, err := lines.Offer(began, req, began, holdIfAllowed, func(time.Time, error) {})
		var held time.Duration
		for lines.Waiting()["llama"] > 0 && held < time.Minute {
			held += 500 * time.Millisecond
			lines.Poll(began.Add(held), "llama", core.ForSlot)
		}
		if err != nil || held != c.holdsFor {
			t.Errorf("%s: held for %v, want %v; error: %v", name, held, c.holdsFor, err)
		}
	}
}

func TestHeldRequestsKeepNoSlotFromOthers(t *testing.T) {
	lines := admit.NewQueues(admit.DefaultOptions())
	now := time.Unix(1e9, 0)
	offer := func(try admit.Try) *admit.Ticket {
		ticket, err := lines.Offer(now, admit.Entry{Request: core.Request{Model: "llama", Prefix: []uint64{1}}}, now, try, func(time.Time, error) {})
		if err != nil {
			t.Fatal(err)
		}
		return ticket
	}
	for range 100 {
		offer(holdIfAllowed)
	}
	if offer(func(time.Time, admit.QueueState) admit.TryResult { return admit.Done }) != nil {
		t.Error("a request that takes any slot was queued")
	}
	lines.Free(now, "llama")
	if held := lines.Waiting()["llama"]; held != 32 {
		t.Errorf("%d requests still pass up a free slot", held)
	}
}
