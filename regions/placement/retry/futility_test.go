package retry

import (
	"net/netip"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

func TestFutileRetryInSomeRegionsDoesNotStopOthers(t *testing.T) {
	retryOf := func(req core.Query) futileRetry {
		p := Policy{Search: &place.Search{Query: &req}}
		return p.futilityKey(Erred)
	}
	now := time.Unix(0, 0)
	for _, confined := range []core.Query{{Request: core.Request{Residency: "eu"}}, {Request: core.Request{AllowedRegions: []core.RegionID{"paris"}}}} {
		var f Futility
		f.record(now, retryOf(confined))
		if f.none(now, retryOf(confined)) {
			t.Errorf("%+v: its own futile retry was forgotten", confined)
		}
		if !f.none(now, retryOf(core.Query{})) {
			t.Errorf("%+v: its futile retry stops a request that may use every region", confined)
		}
	}
}

func TestDroppedRequestNeedsNoBudgetUntilARetryIsFutile(t *testing.T) {
	now, budgets, futility := time.Unix(0, 0), new(Budgets), new(Futility)
	pods := pool.New(pool.DefaultOptions())
	pods.SetPods(now, []core.Pod{{ID: "a", HTTP: netip.MustParseAddrPort("192.0.2.1:8000"), Models: []core.PodModel{{Name: "m"}}}})
	pods.SetChecks(now, "a", "m", verdict.Checks{Finding: verdict.Passing})
	lease, _ := pods.Claim(now, core.Query{Request: core.Request{Model: "m"}})
	request := func(residency core.Residency) *Policy {
		budgets.begin(now, "", sender.Agent)
		return &Policy{
			Search:   &place.Search{Places: &place.Places{Pool: pods}, Query: &core.Query{Request: core.Request{Residency: residency}}},
			Tries:    Tries{Budgets: budgets, Replays: 1},
			Futility: futility,
		}
	}
	drop := func(p *Policy, rerun Rerun) bool {
		return p.Next(now, Result{Dest: place.Place{Pod: lease}, At: Pod, Stage: Sent, Cause: Aborted}, Facts{Rerun: rerun, Fate: Alive}).Do != Deliver
	}
	for range 20 { // spend the budgets
		if bound := request("eu"); drop(bound, Always) {
			drop(bound, IfUnsent)
		}
	}
	if drop(request("eu"), Always) {
		t.Error("a bound request was retried beyond the budget")
	}
	free := request("")
	if !drop(free, Always) {
		t.Fatal("the failures of bound requests kept another from being retried")
	}
	if drop(free, IfUnsent); drop(request(""), Always) {
		t.Error("a request was retried beyond the budget after a futile retry")
	}
}
