package placement_test

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/placement/place/placetest"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

const llama core.ModelName = "llama"

var epoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// newRegion returns a region whose pods have one slot each.
func newRegion(pods int) *placement.Region {
	o := placement.DefaultOptions("here")
	o.Queue.Now = func() time.Time { return epoch }
	r := placement.New(o)
	var set []core.Pod
	for i := range pods {
		set = append(set, core.Pod{
			ID: core.PodID(fmt.Sprint("pod-", i)), HTTP: netip.AddrPortFrom(netip.IPv6Loopback(), uint16(1+i)),
			Models: []core.PodModel{{Name: llama, Slots: 1}},
		})
	}
	r.Pool.SetPods(epoch, set)
	for _, pod := range set {
		r.Pool.SetChecks(epoch, pod.ID, llama, verdict.Checks{Finding: verdict.Passing})
	}
	return r
}

type request struct {
	query  core.Query
	search place.Search
	policy retry.Policy
}

func newRequest(r *placement.Region, req core.Request) *request {
	q := &request{query: core.Query{Request: req}}
	r.Prepare(&q.query, &q.search, &q.policy, placement.Limits{Replays: 1, Misses: 8})
	q.policy.Tries.Begin(epoch, &q.query.Request)
	q.search.Begin(epoch)
	return q
}

func TestFreedSlotGoesToTheQueue(t *testing.T) {
	r := newRegion(1)
	first, second := newRequest(r, core.Request{Model: llama}), newRequest(r, core.Request{Model: llama})
	for _, q := range []*request{first, second} {
		if _, err := r.Queue.Queues().Offer(epoch, q.search.Queued(epoch, time.Minute), epoch, q.search.Try, func(time.Time, error) {}); err != nil {
			t.Fatal(err)
		}
	}
	if got := r.Models(epoch)[0].Queued; got != 1 {
		t.Fatalf("the status has %d queued requests, want 1", got)
	}
	running, _ := first.search.Found()
	running.Done(epoch, core.Outcome{End: core.EndServed})
	if to, _ := second.search.Found(); to.PodID() != "pod-0" || r.Models(epoch)[0].Queued != 0 {
		t.Errorf("the second request went to %v, and the status is %+v", to, r.Models(epoch)[0])
	}
}

func TestQueueLimitsCanBeReplaced(t *testing.T) {
	r, limits := newRegion(1), admit.DefaultOptions()
	limits.MaxWait = 7 * time.Second
	r.SetQueueLimits(limits)
	if got := r.QueueLimits().WaitLimit(core.Request{Model: llama}); got != limits.MaxWait {
		t.Errorf("a request may wait for %v, want %v", got, limits.MaxWait)
	}
	r.SetQueueLimits(admit.Options{})
	if got, want := r.QueueLimits().WaitLimit(core.Request{Model: llama}), admit.DefaultOptions().StalledWait; got != want {
		t.Errorf("without limits, a request may wait for %v, want the default of %v", got, want)
	}
}

// TestSearchLeavesTheRequestUnchanged fails generated requests in generated ways, until the policy gives up.
func TestSearchLeavesTheRequestUnchanged(t *testing.T) {
	causes := []retry.Cause{retry.Lost, retry.Erred, retry.NoRoom, retry.Stalled, retry.NotBegun}
	narrowed := 0
	for seed := range uint64(300) {
		rng := rand.New(rand.NewPCG(seed, 0))
		r := newRegion(1 + rng.IntN(4))
		r.Places.Spill = placetest.NoTargets{}
		want := core.Request{
			Model: llama, Key: "k", Replayable: rng.IntN(2) == 0, Streams: rng.IntN(2) == 0, PromptBytes: rng.IntN(100_000),
			Class: core.Class(rng.IntN(3) - 1), MaxWait: time.Duration(rng.IntN(2)) * time.Second, From: []core.RegionID{"", "there"}[rng.IntN(2)],
		}
		q := newRequest(r, want)
		for now := epoch; ; now = now.Add(time.Duration(rng.IntN(500)) * time.Millisecond) {
			q.search.Begin(now)
			q.search.Queued(now, time.Minute)
			q.search.Try(now, admit.QueueState{Ahead: rng.IntN(2), Owed: rng.IntN(2) == 0})
			to, _ := q.search.Found()
			if to.None() {
				break
			}
			to.Done(now, core.Outcome{End: core.EndPodLost})
			result := retry.Result{Dest: to, Stage: retry.Sent, Cause: causes[rng.IntN(len(causes))], Begun: now}
			if q.policy.Next(now, result, retry.Facts{Rerun: retry.Always, Fate: retry.Dead, Replayable: true}).Do == retry.Deliver {
				break
			}
		}
		if !reflect.DeepEqual(q.query.Request, want) {
			t.Fatalf("seed %d: the request became %+v, want %+v", seed, q.query.Request, want)
		}
		narrowed += min(1, len(q.query.Tried))
	}
	if narrowed < 100 {
		t.Errorf("only %d searches excluded a pod", narrowed)
	}
}
