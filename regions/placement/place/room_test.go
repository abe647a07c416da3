package place_test

import (
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/caches/conversations"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

// roomyElsewhere is a Spiller whose region eu has empty caches.
type roomyElsewhere struct{ *comparedPeer }

func (*roomyElsewhere) Rooms(time.Time, *core.Query) []conversations.Target {
	return []conversations.Target{{Region: "eu", CacheTokens: 1e6}}
}

func TestConversationWithoutRoomMovesAndStays(t *testing.T) {
	pods := podsOf(8, "a")
	pods.SetFacts(epoch, "a", llama, core.Facts{CacheTokens: 150_000, At: epoch})
	peers := &roomyElsewhere{idleEU("eu", "eu")}
	peers.target.IsHelper = false
	places := &place.Places{Pool: pods, Spill: peers, SpilledIn: new(place.SpilledIn)}
	for i, turn := range []struct {
		conversation string
		second       int
		want         string
		waits        time.Duration
	}{
		{"a", 0, "pod a", 0},
		{"a", 10, "pod a", 0},
		{"b", 11, "region eu", 0},
		{"a", 20, "pod a", 0},
		{"b", 300, "region eu", 0},            // although a has ended
		{"b", 310, "pod a", 11 * time.Second}, // eu has no slot left
		{"b", 330, "pod a", 0},
	} {
		s := &place.Search{Places: places, Query: longPrompt(turn.conversation, i)}
		arrived := at(1000 * turn.second)
		now := arrived
		s.Begin(now)
		s.Announce(now)
		s.Queued(now, time.Minute)
		for s.TryRoom(now, admit.QueueState{MayHold: true}) == admit.Hold {
			now = now.Add(time.Second)
		}
		if to, _ := s.Found(); to.None() {
			s.Try(now, admit.QueueState{})
		}
		s.Conclude(now)
		to, _ := s.Found()
		if to.String() != turn.want || now.Sub(arrived) != turn.waits {
			t.Fatalf("%+v went to %v after %v", turn, to, now.Sub(arrived))
		}
		to.Done(now, core.Outcome{End: core.EndServed})
	}
}

func TestOutageEndsAWaitForRoomOnlyIfARegionCanServe(t *testing.T) {
	o := pool.DefaultOptions()
	o.CacheOverflow = func(core.ModelName) conversations.Overflow { return conversations.Wait }
	pods := pool.New(o)
	pods.SetPods(epoch, []core.Pod{{ID: "a", Models: []core.PodModel{{Name: llama}}}})
	pods.SetChecks(epoch, "a", llama, verdict.Checks{Finding: verdict.Passing})
	pods.SetFacts(epoch, "a", llama, core.Facts{CacheTokens: 150_000, At: epoch})
	pods.Claim(epoch, *longPrompt("a", 0))
	peers := &elsewhere{knows: []core.ModelName{llama}}
	s := &place.Search{Places: &place.Places{Pool: pods, Spill: peers}, Query: longPrompt("b", 0)}
	s.Announce(epoch)
	if s.TryRoom(epoch, admit.QueueState{}) != admit.Hold {
		t.Error("the wait ends although the pod is only reading a prompt")
	}
	peers.knows = nil
	pods.SetChecks(epoch, "a", llama, verdict.Checks{Finding: verdict.NotReady})
	alone := s.TryRoom(at(1000), admit.QueueState{})
	peers.knows = []core.ModelName{llama}
	if inFleet := s.TryRoom(at(2000), admit.QueueState{}); alone != admit.Hold || inFleet != admit.Done {
		t.Errorf("verdict %d alone, and %d in a fleet", alone, inFleet)
	}
}

func longPrompt(letter string, turn int) *core.Query {
	var h prefix.Hasher
	n, _ := h.Write([]byte(strings.Repeat(letter, 400_000+turn)))
	return &core.Query{Request: core.Request{Model: llama, Replayable: true, PromptBytes: n, Prefix: h.Blocks()}}
}
