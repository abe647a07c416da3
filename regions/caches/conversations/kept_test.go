package conversations

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/caches/cachesize"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
)

// meteredRegion returns a region of one pod, for which each agent has its own meter.
func meteredRegion(tokens int) *region {
	r := newRegion(Spill)
	r.pods = []Pod{{Name: 1, Tokens: int64(tokens), EvictsAt: int64(tokens)}}
	r.meters = map[*Ledger]*cachesize.Estimator{}
	for _, l := range []*Ledger{r.a, r.b} {
		r.meters[l] = &cachesize.Estimator{Estimate: &cachesize.Estimate{Shown: cachesize.Shown{Reported: int64(tokens)}}}
	}
	r.pass(time.Second)
	return r
}

// keptShare returns the share of a prompt that a ledger expects in the cache, after the pod was sent all of it.
func keptShare(l *Ledger, req *core.Request) float64 {
	sent := prefix.Sent{Bytes: prefix.Bytes(len(req.Prefix))}
	return float64(l.Kept(req, 1, prefix.Match{Whole: sent}).Whole.Bytes) / float64(sent.Bytes)
}

func TestKeptTextIsWhatTheCacheHasRoomFor(t *testing.T) {
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 0))
		size := []int{30 * k, 320 * k, 1000 * k}[seed%3]
		r := meteredRegion(size)
		tokens := make([]int, 4+rng.IntN(60))
		for i := range tokens {
			tokens[i] = size/20 + rng.IntN(size/4)
		}
		var recent []int // the texts, from the most recently used
		for range 100 {
			text, agent := rng.IntN(len(tokens)), []*Ledger{r.a, r.b}[rng.IntN(2)]
			req := prompt(text, tokens[text], 0)
			if !agent.Tracks(req) {
				t.Fatalf("seed %d: a cache of %d tokens does not track %d", seed, size, tokens[text])
			}
			if depth := slices.Index(recent, text); depth >= 0 {
				room := size
				for _, later := range recent[:depth] {
					room -= tokens[later]
				}
				want := min(1, max(0, float64(room)/float64(tokens[text])))
				// The head of a prompt is one block.
				slack := max(0.07, float64(prefix.Bytes(headBlocks))/float64(prefix.Bytes(len(req.Prefix))))
				if got := keptShare(agent, req); got > want+0.01 || got < want-slack {
					t.Fatalf("seed %d: %.2f of %d tokens count as kept, want %.2f", seed, got, tokens[text], want)
				}
				recent = slices.Delete(recent, depth, depth+1)
			}
			recent = slices.Insert(recent, 0, text)
			turn := r.send(agent, req)
			r.pass(time.Second)
			r.end(agent, turn)
			r.pass(time.Second)
		}
	}
}

func TestTextIsKeptWhileAnyRequestUsesIt(t *testing.T) {
	for name, end := range map[string]core.Outcome{"served": {End: core.EndServed}, "failed": {End: core.EndFailed}} {
		r := meteredRegion(100 * k)
		document := prompt(0, 20*k, 0)
		first, second := r.send(r.a, document), r.send(r.a, document)
		r.end(r.a, first)
		for other := range 8 {
			r.send(r.a, prompt(1+other, 20*k, 0))
		}
		if share := keptShare(r.a, document); share < 1 {
			t.Errorf("%s: while a request uses the text, %.2f of it is kept", name, share)
		}
		r.a.End(r.now, second, &end)
		if share := keptShare(r.a, document); share > 0 {
			t.Errorf("%s: behind a full queue, %.2f of the text is kept", name, share)
		}
	}
}

func TestTextFromBeforeTheAgentsStartIsKeptUntilTheCacheHasTurnedOver(t *testing.T) {
	r := meteredRegion(100 * k)
	earlier := prompt(0, 20*k, 0)
	if share := keptShare(r.a, earlier); share < 1 {
		t.Errorf("at the start, %.2f of the text is kept", share)
	}
	for other := range 30 {
		r.end(r.a, r.send(r.a, prompt(1+other, 20*k, 0)))
	}
	if share := keptShare(r.a, earlier); share > 0 {
		t.Errorf("after six times the cache's size, %.2f of the text is kept", share)
	}
}

func TestCacheOfDoubtfulSizeKeepsAllText(t *testing.T) {
	r := meteredRegion(100 * k)
	r.pods[0].EvictsAt = 0
	r.pass(time.Second)
	for text := range 10 {
		r.end(r.a, r.send(r.a, prompt(text, 20*k, 0)))
	}
	if share := keptShare(r.a, prompt(0, 20*k, 0)); share < 1 {
		t.Errorf("%.2f of the text is kept", share)
	}
}

func TestModelThatSharesACacheIsJudgedByTheWholeSize(t *testing.T) {
	r := meteredRegion(100 * k)
	r.pods[0] = r.pods[0].Sharing(10*k, 60*k)
	r.pass(time.Second)
	for text := range 4 {
		r.end(r.a, r.send(r.a, prompt(text, 20*k, 0)))
	}
	if share := keptShare(r.a, prompt(0, 20*k, 0)); share < 1 {
		t.Errorf("%.2f of the text is kept", share)
	}
}

func TestTextThatShortPromptsRenewIsKept(t *testing.T) {
	r := meteredRegion(1000 * k)
	req := prompt(0, 50*k, 0)
	r.end(r.a, r.send(r.a, req))
	for other := range 30 {
		r.end(r.a, r.send(r.a, prompt(1+other, 50*k, 0)))
	}
	system := prefix.Sent{Bytes: prefix.Bytes(50)}
	sent := prefix.Match{Whole: prefix.Sent{Bytes: prefix.Bytes(len(req.Prefix)), Age: time.Minute}, Head: system}
	if got := r.a.Kept(req, 1, sent); got != (prefix.Match{Whole: system}) {
		t.Errorf("got %+v, want only the system prompt", got)
	}
}

// An agent of 0.9.0 reports a prompt's first 48 blocks as one.
func TestTurnFollowsOneWithALongerHead(t *testing.T) {
	r := newRegion(Spill)
	first := r.a.Arrive(r.now, 1000, 0, prompt(0, 99*k, 0))
	r.a.End(r.now, first, &core.Outcome{})
	first.blocks = first.blocks[48-headBlocks:]
	if last := r.a.lastTurn(blocksOf(prompt(0, 110*k, 0))); last != first {
		t.Errorf("the next turn follows %v", last)
	}
}
