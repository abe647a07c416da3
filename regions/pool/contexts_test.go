package pool_test

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

const contextSize = 32_000

// withContexts gives each pod of p a context of contextSize tokens.
func withContexts(p *pool.Pool, sharing engine.Sharing) *pool.Pool {
	sizes, shared := map[core.BackendID]int64{}, map[core.BackendID]engine.Sharing{}
	for _, pod := range p.Pods() {
		backendID := core.BackendID{Pod: pod.ID, Model: pod.Model}
		sizes[backendID], shared[backendID] = contextSize, sharing
	}
	p.SetContextSizes(sizes, shared)
	return p
}

func asking(promptTokens int) core.Query {
	return core.Query{Request: core.Request{Model: "llama", Streams: true, PromptBytes: 4 * promptTokens, MaxTokens: 100}}
}

// admitted returns the leases of as many copies of req as the pool takes.
func admitted(p *pool.Pool, req core.Query) (leases []*pool.Lease) {
	for {
		l, refusal := p.Claim(epoch, req)
		if refusal != pool.Claimed {
			return leases
		}
		leases = append(leases, l)
	}
}

func TestSharedContextsAreNeverOverfilled(t *testing.T) {
	for seed := range uint64(50) {
		rng := rand.New(rand.NewPCG(seed, 1))
		p := withContexts(caching("a=llama:4 b=llama:4"), engine.ProbablyShared)
		bytesPerToken := 1 + 5*rng.Float64()
		type running struct {
			lease  *pool.Lease
			prompt int
		}
		var all []running
		now, most := epoch, 0
		for step := range 200 {
			now = now.Add(time.Second)
			req := turn(rng.Uint64N(3), 1+rng.IntN(2)) // hot documents, which draw requests to one pod
			req.MaxTokens, req.HeldSince = 100, now
			if l, refusal := p.Claim(now, req); refusal == pool.Claimed {
				all = append(all, running{l, int(float64(req.PromptBytes) / bytesPerToken)})
			}
			held, count := map[core.PodID]int{}, map[core.PodID]int{}
			for _, r := range all {
				id := r.lease.Pod().ID
				held[id] += r.prompt + 100
				if count[id]++; count[id] > 1 && held[id] > contextSize {
					t.Fatalf("seed %d: %d requests hold %d tokens on pod %s", seed, count[id], held[id], id)
				}
			}
			most = max(most, len(all))
			if step == 0 || len(all) > 0 && rng.IntN(2) == 0 { // the first response shows how long the prompts are
				i := rng.IntN(len(all))
				all[i].lease.Done(now, core.Outcome{End: core.EndServed, Took: time.Second, PromptTokens: all[i].prompt, OutputTokens: 100})
				all = slices.Delete(all, i, i+1)
			}
		}
		if fit := min(4, int(contextSize*bytesPerToken/40_000)); most < 2*max(1, fit) {
			t.Errorf("seed %d: at most %d requests ran, although %d fit on each pod", seed, most, fit)
		}
	}
}

func TestWhichContextsAreCounted(t *testing.T) {
	for name, c := range map[string]struct {
		sharing engine.Sharing
		stated  int64
		req     core.Query
		want    int
	}{
		"default flags":               {engine.ProbablyShared, 0, asking(12_000), 2},
		"too long for an idle pod":    {engine.ProbablyShared, 0, asking(50_000), 1},
		"short chats without a limit": {engine.ProbablyShared, 0, core.Query{Request: core.Request{Model: "llama", PromptBytes: 200}}, 4},
		"a limit that is not reached": {engine.ProbablyShared, 0, core.Query{Request: core.Request{Model: "llama", PromptBytes: 200, MaxTokens: 32_000}}, 4},
		"batches of embeddings":       {engine.ProbablyShared, 0, core.Query{Request: core.Request{Model: "llama", PromptBytes: 1 << 20, NoText: true}}, 4},
		"a stated size":               {engine.ProbablyShared, 4 * contextSize, asking(12_000), 4},
		"a stated size, other flags":  {engine.PossiblyShared, contextSize, asking(12_000), 2},
		"other flags":                 {engine.PossiblyShared, 0, asking(12_000), 4},
		"seen to be separate":         {engine.SeenSeparate, 0, asking(12_000), 4},
		"another engine":              {engine.NeverShared, contextSize, asking(12_000), 4},
	} {
		o := pool.DefaultOptions()
		o.CacheTokens = func(core.ModelName) int64 { return c.stated }
		if got := len(admitted(withContexts(readyWith(o, "a=llama:4"), c.sharing), c.req)); got != c.want {
			t.Errorf("%s: %d requests run at once, want %d", name, got, c.want)
		}
	}
}

func TestOverflowIsNotCarriedToTheNextPod(t *testing.T) {
	p := withContexts(readyWith(pool.DefaultOptions(), "a=llama:8 b=llama:8"), engine.PossiblyShared)
	req := asking(5000) // its text is far denser than assumed
	req.Pods = []core.PodID{"a"}
	failed := admitted(p, req)
	for _, l := range failed {
		if !l.RecordOverflow(epoch) {
			t.Error("a request is blamed alone for an overflow of several")
		}
		l.Done(epoch, core.Outcome{End: core.EndFailed})
	}
	req.Pods, req.Overflowed = nil, true
	retried := admitted(p, req)
	if len(failed) != 8 || len(retried) != 2 || retried[0].Pod().ID == retried[1].Pod().ID {
		t.Fatalf("%d requests failed and %d are retried at once, want 8, and one on each pod", len(failed), len(retried))
	}
	if retried[0].RecordOverflow(epoch.Add(time.Second)) {
		t.Error("a request that ran alone is to be retried")
	}
}

func TestSmallRequestsDoNotStarveALargeOne(t *testing.T) {
	p := withContexts(readyWith(pool.DefaultOptions(), "a=llama:4"), engine.ProbablyShared)
	large, small := asking(24_000), asking(5000)
	running := admitted(p, small)
	small.Overtakes = true
	passed := 0
	for range len(running) {
		running[0].Done(epoch, core.Outcome{End: core.EndServed})
		if _, refusal := p.Claim(epoch, large); refusal == pool.Claimed {
			if passed == 0 {
				t.Error("no small request could use the room that the large one leaves")
			}
			return
		}
		later := admitted(p, small)
		running, passed = append(running[1:], later...), passed+len(later)
	}
	t.Errorf("the large request still waits after %d have passed it", passed)
}
