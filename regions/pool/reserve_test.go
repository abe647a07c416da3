package pool_test

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

func lowRequest() core.Query {
	return core.Query{Request: core.Request{Model: "llama", Class: core.ClassLow}}
}

// roomFor returns how many such requests could start.
func roomFor(p *pool.Pool, now time.Time, req core.Query) int {
	lease, _ := p.Claim(now, req)
	if lease == nil {
		return 0
	}
	defer lease.Done(now, core.Outcome{End: core.EndClientGone})
	return 1 + roomFor(p, now, req)
}

func TestReserveLastsFifteenMinutesAfterAUser(t *testing.T) {
	p := ready("a=llama:8")
	p.Claim(epoch, core.Query{Request: core.Request{Model: "llama", NoSlot: true}})
	if got := roomFor(p, epoch, lowRequest()); got != 8 {
		t.Errorf("without users: room for %d, want 8", got)
	}
	claim(t, p, "llama").Done(epoch, core.Outcome{End: core.EndServed})
	for _, c := range []struct{ minutes, room int }{{0, 6}, {14, 6}, {15, 8}} {
		now := at(time.Duration(c.minutes) * time.Minute)
		if got, says := roomFor(p, now, lowRequest()), p.Models(now, nil)[0].Reserves; got != c.room || says != (c.room < 8) {
			t.Errorf("after %d minutes: room for %d, want %d; Reserves is %v", c.minutes, got, c.room, says)
		}
	}
}

func TestLowRequestsLeaveTheReserve(t *testing.T) {
	weights := core.Fingerprint{Version: 1}
	for name, c := range map[string]struct {
		users, peers, room int
		share              core.Permille
		req                core.Query
	}{
		"users count":         {users: 2, room: 4},
		"other agents count":  {users: 1, peers: 2, room: 3},
		"one request goes on": {users: 6, room: 1},
		"a full pod":          {users: 8},
		"another share":       {users: 1, share: 500, room: 3},
		"no reserve":          {users: 1, share: core.Whole, room: 7},
		"spilled in":          {users: 1, req: core.Query{Request: core.Request{From: "us"}}, room: 5},
		"a load test":         {users: 1, req: core.Query{Request: core.Request{UsesReserve: true}}, room: 7},
		"pinned":              {users: 1, req: core.Query{Pods: []core.PodID{"a"}}, room: 7},
		"continuations":       {users: 1, req: core.Query{Fingerprint: weights}, room: 7},
	} {
		p := ready("a=llama:8")
		p.SetFacts(epoch, "a", "llama", core.Facts{Fingerprint: weights, Active: -1, Waiting: -1})
		p.SetLowShare(c.share)
		for range c.users {
			claim(t, p, "llama")
		}
		p.SetPeers(epoch, "peer", []core.PodLoad{{Pod: "a", Model: "llama", InFlight: uint32(c.peers)}})
		c.req.Model, c.req.Class = "llama", core.ClassLow
		if got := roomFor(p, at(time.Second), c.req); got != c.room {
			t.Errorf("%s: room for %d, want %d", name, got, c.room)
		}
	}
}

func TestUsersOfAnotherAgentGetAReserve(t *testing.T) {
	p := ready("a=llama:8")
	p.ShareReserves(epoch, &core.Region{Models: []core.ModelStatus{{Name: "llama", Reserves: true}, {Name: "other", Reserves: true}}})
	if p.Models(epoch, nil)[0].Reserves {
		t.Error("the agent repeats its peer's word, which would then never expire")
	}
	if during, after := roomFor(p, epoch, lowRequest()), roomFor(p, at(time.Minute), lowRequest()); during != 6 || after != 8 {
		t.Errorf("room for %d and then %d, want 6 and 8", during, after)
	}
}

func TestStatusCountsLowRequests(t *testing.T) {
	p := ready("a=llama:8")
	claim(t, p, "llama").Done(epoch, core.Outcome{End: core.EndServed, TTFT: time.Second, Took: time.Second})
	stream, _ := p.Claim(epoch, lowRequest())
	for range 8 {
		stream.AddSlot(epoch)
	}
	stream.ReleaseSlot()
	check := func(inFlight, queued uint32, wait time.Duration) {
		t.Helper()
		models := p.Models(epoch, map[core.ModelName]int{"llama": 24})
		p.AddLowQueued(models, map[core.ModelName]int{"llama": 16})
		if m := models[0]; m.LowInFlight != inFlight || m.LowQueued != queued || m.Wait.Duration() != wait {
			t.Errorf("got %+v, want %d low in flight, %d queued and a wait of %v", m, inFlight, queued, wait)
		}
	}
	check(5, 16, time.Second)
	p.SetLowShare(core.Whole)
	check(0, 0, 3*time.Second)
	p.SetLowShare(0)
	stream.Done(epoch, core.Outcome{End: core.EndClientGone})
	check(0, 16, time.Second)
}
