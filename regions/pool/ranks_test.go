package pool_test

import (
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/pool/capacity"
)

type backendID struct {
	pod  core.PodID
	rank int
}

func startOnRank(t *testing.T, p *pool.Pool, now time.Time, req core.Query) (*pool.Lease, backendID) {
	t.Helper()
	l, refusal := p.Claim(now, req)
	if refusal != pool.Claimed {
		t.Fatalf("claim: %v", refusal)
	}
	l.RecordFirstToken(now, time.Second, req.PromptBytes)
	rank, isChosen := l.Rank()
	if !isChosen {
		rank = -1
	}
	return l, backendID{l.Pod().ID, rank}
}

func TestConversationsSpreadOverRanksAndStay(t *testing.T) {
	p := caching("a=llama:64 b=llama:64")
	p.SetRanks(epoch, "a", make([]capacity.Load, 4))
	p.SetRanks(epoch, "b", make([]capacity.Load, 4))
	homes, loads := map[uint64]backendID{}, map[backendID]int{}
	for round := range 3 {
		now := at(time.Duration(round) * 5 * time.Second)
		var leases []*pool.Lease
		for i := range uint64(16) {
			id := i * uint64(2*round+1) % 16
			l, got := startOnRank(t, p, now, conversation(id, 72+round))
			leases = append(leases, l)
			if round == 0 {
				homes[id] = got
				loads[got]++
			}
			if got != homes[id] || loads[got] > 2 {
				t.Errorf("conversation %d began on %v, and is on %v with %d others", id, homes[id], got, loads[got]-1)
			}
		}
		for _, l := range leases {
			l.Done(now, core.Outcome{End: core.EndServed, TTFT: time.Second, Took: 4 * time.Second, Parts: true})
		}
	}
	if info, _ := p.Pod("a", "llama"); info.Ranks != 4 || p.Models(epoch, nil)[0].Pods.Ready != 2 {
		t.Errorf("want two pods of four ranks, got %+v", info)
	}
}

func TestRankWithOtherSendersRequestsIsAvoided(t *testing.T) {
	p := caching("a=llama:64")
	p.SetRanks(epoch, "a", []capacity.Load{{Running: 9}, {}, {Running: 9}})
	for range 8 {
		if _, got := startOnRank(t, p, epoch, core.Query{Request: core.Request{Model: "llama"}}); got.rank != 1 {
			t.Fatalf("a request went to rank %d", got.rank)
		}
	}
}

func TestServerThatRefusesARankChoosesForAWhile(t *testing.T) {
	p, req := caching("a=llama:64"), core.Query{Request: core.Request{Model: "llama"}}
	p.SetRanks(epoch, "a", make([]capacity.Load, 2))
	refused, _ := startOnRank(t, p, epoch, req)
	refused.RecordRankAccepted(epoch, false)
	refused.Done(epoch, core.Outcome{End: core.EndNotStarted})
	_, soon := startOnRank(t, p, at(time.Minute), req)
	_, later := startOnRank(t, p, at(5*time.Minute), req)
	if soon.rank >= 0 || later.rank < 0 {
		t.Errorf("got rank %d after a minute, and %d after five", soon.rank, later.rank)
	}
}

func TestGaugeOfOneRankSetsNoLimit(t *testing.T) {
	for counted, wantsRoom := range map[int]bool{12: true, 90: false} {
		p := inferring("a=llama")
		runStreams(t, p, 96)
		for second := range 6 {
			now := at(time.Duration(second) * time.Second)
			facts := core.Facts{At: now, Active: 96, KV: 600, Generated: int64(1 + second)}
			if second >= 2 {
				facts.Active = counted
				facts.Waiting = 10
			}
			p.SetFacts(now, "a", "llama", facts)
		}
		if info, _ := p.Pod("a", "llama"); info.Slots > 96 != wantsRoom {
			t.Errorf("the gauge counts %d of 96 streams: %d slots", counted, info.Slots)
		}
	}
}

func TestBusiestRankKeepsItsConversationsWhileItHasSlots(t *testing.T) {
	p := caching("a=llama") // states no size, and counts no tokens
	p.SetRanks(epoch, "a", make([]capacity.Load, 4))
	homes := map[uint64]backendID{}
	for id := range uint64(16) {
		l, home := startOnRank(t, p, epoch, conversation(id, 40))
		homes[id] = home
		l.Done(epoch, core.Outcome{End: core.EndServed, TTFT: time.Second, Took: 4 * time.Second, Parts: true})
	}
	for id := range uint64(16) {
		if homes[id] != homes[0] {
			continue
		}
		if _, got := startOnRank(t, p, at(5*time.Second), conversation(id, 41)); got != homes[0] {
			t.Errorf("conversation %d moved from %v to %v", id, homes[0], got)
		}
	}
}

func TestServerIsFullOnlyIfEveryRankHasAQueue(t *testing.T) {
	for queues, wantsRoom := range map[int]bool{1: true, 3: true, 4: false} {
		p := inferring("a=llama")
		runStreams(t, p, 40)
		loads := slices.Repeat([]capacity.Load{{Running: 10}}, 4)
		for i := range queues {
			loads[i].Waiting = 2
		}
		for second := range 6 {
			now := at(time.Duration(second) * time.Second)
			p.SetRanks(now, "a", loads)
			p.SetFacts(now, "a", "llama", core.Facts{At: now, Active: 40, Waiting: 2 * queues, KV: 200, Generated: int64(1 + second)})
		}
		if info, _ := p.Pod("a", "llama"); info.Slots > 40 != wantsRoom {
			t.Errorf("%d of 4 ranks have a queue at 40 running requests: %d slots", queues, info.Slots)
		}
	}
}

func TestConversationLeavesARankOnlyIfItsQueueLasts(t *testing.T) {
	for queuedFor, wantsMove := range map[time.Duration]bool{3 * time.Second: false, 6 * time.Second: true} {
		p := caching("a=llama:64")
		p.SetRanks(epoch, "a", make([]capacity.Load, 4))
		var home backendID
		for id := range uint64(16) {
			l, got := startOnRank(t, p, epoch, conversation(id, 40))
			home = got
			l.Done(epoch, core.Outcome{End: core.EndServed, TTFT: time.Second, Took: 20 * time.Second, Parts: true})
		}
		loads := slices.Repeat([]capacity.Load{{Running: 6}}, 4)
		loads[home.rank] = capacity.Load{Running: 4, Waiting: 4}
		p.SetRanks(epoch, "a", loads)
		p.SetRanks(at(queuedFor), "a", loads)
		if _, got := startOnRank(t, p, at(queuedFor), conversation(15, 41)); got != home != wantsMove {
			t.Errorf("after a queue of %v on %v, the conversation is on %v", queuedFor, home, got)
		}
	}
}

func TestRanksReadTheirPromptsAtTheSameTime(t *testing.T) {
	p := caching("a=llama:64")
	p.SetRanks(epoch, "a", make([]capacity.Load, 4))
	promptBytes := conversation(0, 40).PromptBytes
	var leases []*pool.Lease
	for id := range uint64(8) {
		l, _ := p.Claim(epoch, conversation(id, 40))
		leases = append(leases, l)
	}
	// Each rank has two prompts, and reads one in a second.
	for _, l := range leases[:4] {
		l.RecordFirstToken(at(time.Second), time.Second, promptBytes)
	}
	if rate := p.CachedPrefix(at(time.Second), conversation(9, 40)).BytesPerSecond; rate != float64(promptBytes) {
		t.Errorf("a rank seems to read %.0f bytes a second, want %d", rate, promptBytes)
	}
	if wait := p.Backlog(at(time.Second), "llama", 0); wait != time.Second {
		t.Errorf("a new prompt seems to wait %v, want 1s", wait)
	}
}

func TestServerMayReadAllItsPromptsOnOneRank(t *testing.T) {
	// silenceAllowed returns how long a server may read four long prompts before it is suspected of a stall.
	silenceAllowed := func(ranks int) time.Duration {
		r := newRegion(t, "a=llama:64")
		r.canariesGet(core.SawTimeout)
		r.pool.SetRanks(r.now, "a", make([]capacity.Load, ranks))
		begun := r.now
		for range 4 {
			l := r.start(core.Query{Request: core.Request{Streams: true, PromptBytes: 1_000_000}})
			l.RecordRankAccepted(r.now, false) // so that the server chooses the ranks
		}
		for r.status().Failing == 0 && r.now.Sub(begun) < time.Hour {
			r.wait(time.Second)
		}
		return r.now.Sub(begun)
	}
	if plain, parallel := silenceAllowed(1), silenceAllowed(4); parallel != plain || plain == time.Hour {
		t.Errorf("a server with ranks may be silent for %v, and one without for %v", parallel, plain)
	}
}
