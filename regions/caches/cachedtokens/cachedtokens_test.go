package cachedtokens

import (
	"container/list"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

// pod models vLLM's prefix cache. A word is a token, and each tenant has its own salt.
type pod struct {
	Engine
	recent list.List // of block hashes, most recent first
	blocks map[uint64]*list.Element
}

// read caches the tokens, and returns how many of the first ones were cached before.
func (p *pod) read(salt sender.ID, tokens []string) (hits int64) {
	var hashes []uint64
	digest := xxhash.NewWithSeed(uint64(salt))
	for block := range slices.Chunk(tokens, int(p.Block)) {
		_, _ = digest.WriteString(strings.Join(block, " "))
		if len(block) == int(p.Block) {
			hashes = append(hashes, digest.Sum64())
		}
	}
	for _, hash := range hashes {
		if p.blocks[hash] == nil || hits+p.Block >= int64(len(tokens)) {
			break
		}
		hits += p.Block
	}
	for _, hash := range slices.Backward(hashes) {
		if p.blocks[hash] != nil {
			p.recent.Remove(p.blocks[hash])
		}
		p.blocks[hash] = p.recent.PushFront(hash)
	}
	for int64(p.recent.Len())*p.Block > p.Size {
		delete(p.blocks, p.recent.Remove(p.recent.Back()).(uint64))
	}
	return hits
}

// rig is a gateway with one pod, whose metrics it reads every second.
type rig struct {
	pod      pod
	book     Estimator
	index    prefix.Index
	random   *rand.Rand
	now      time.Time
	template []string
	// hidesSize keeps the cache's size and block from the book, and reports puts the hits in responses.
	hidesSize, reports bool
	// hasNoMetrics keeps all of that from the book, and hasRivals is passed to it.
	hasNoMetrics, hasRivals bool
	ignoresSalt             bool

	hits, billed map[sender.ID]int64
}

func newRig(block, size int64) *rig {
	r := &rig{
		pod:    pod{Engine: Engine{Block: block, Size: size}, blocks: map[uint64]*list.Element{}},
		random: rand.New(rand.NewPCG(1, 2)), now: time.Unix(1e9, 0), hits: map[sender.ID]int64{}, billed: map[sender.ID]int64{},
	}
	r.template = r.words(24)
	return r
}

func (r *rig) words(n int) (words []string) {
	for range n {
		words = append(words, fmt.Sprint(r.random.IntN(int(math.Pow10(2+r.random.IntN(4))))))
	}
	return words
}

func (r *rig) tick() {
	r.now = r.now.Add(time.Second)
	reading := r.pod.Engine
	if r.hidesSize {
		reading.Size = 0
		reading.Block = 0
	}
	if !r.hasNoMetrics {
		r.book.Count(r.now, reading)
	}
}

type request struct {
	by             sender.ID
	prompt, answer []string
	isForeign      bool // it does not pass this gateway
}

// send sends the requests together. The pod starts two of them a second.
func (r *rig) send(requests ...request) {
	if r.book.read == 0 {
		r.tick()
	}
	quotes, tickets := make([]Quote, len(requests)), make([]Ticket, len(requests))
	for i, q := range requests {
		var hasher prefix.Hasher
		size, _ := fmt.Fprint(&hasher, q.by, q.prompt)
		if req := (&core.Request{Prefix: hasher.Blocks()}); !q.isForeign {
			prompt := Prompt{By: q.by, Bytes: size, Blocks: len(req.Prefix), Match: r.index.Find(r.now, "pod", req), HasRivals: r.hasRivals}
			quotes[i], tickets[i] = r.book.Open(r.now, prompt)
			r.index.Add(r.now, "pod", req)
		}
	}
	for i, q := range requests {
		tokens := slices.Concat(r.template, q.prompt)
		salt := q.by
		if r.ignoresSalt {
			salt = 0
		}
		input, hits := int64(len(tokens)), r.pod.read(salt, tokens)
		r.pod.read(salt, slices.Concat(tokens, q.answer))
		r.pod.Queries += uint64(input)
		r.pod.Hits += uint64(hits)
		if i%2 == 0 {
			r.tick()
		}
		var reported int64
		if r.reports {
			reported = hits
		}
		r.book.Close(tickets[i], input, reported)
		if q.isForeign {
			continue
		}
		r.hits[q.by] += hits
		if reported == 0 {
			reported = Parse(quotes[i].String()).Tokens(input)
		}
		r.billed[q.by] += reported
	}
}

func (r *rig) expectWithin(t *testing.T, share float64) {
	t.Helper()
	for by, hits := range r.hits {
		if billed := r.billed[by]; math.Abs(float64(billed-hits)) > share*float64(hits) {
			t.Errorf("key %d was billed for %d cached tokens, and had %d", by, billed, hits)
		}
	}
}

// documents asks rounds of questions on n documents, several at once.
func (r *rig) documents(n, rounds, atOnce int, pick func(i int) int) {
	texts := make([][]string, n)
	for i := range texts {
		texts[i] = r.words(1500)
	}
	var all []request
	for i := range n * rounds {
		all = append(all, request{by: 1, prompt: slices.Concat(texts[pick(i)%n], r.words(30)), answer: r.words(20)})
	}
	for batch := range slices.Chunk(all, atOnce) {
		r.send(batch...)
	}
}

func inTurn(i int) int { return i }

var workloads = map[string]func(*rig){
	"one prompt ten times": func(r *rig) {
		prompt := r.words(1600)
		for range 10 {
			r.send(request{by: 1, prompt: prompt})
		}
	},
	"short prompts": func(r *rig) {
		for range 50 {
			r.send(request{by: 1, prompt: r.words(8)})
		}
	},
	"short repeated prompts": func(r *rig) {
		prompt := r.words(60)
		for range 30 {
			r.send(request{by: 1, prompt: prompt})
		}
	},
	"documents":            func(r *rig) { r.documents(4, 5, 1, inTurn) },
	"documents in a queue": func(r *rig) { r.documents(4, 10, 8, inTurn) },
	"evictions":            func(r *rig) { r.documents(40, 8, 4, func(int) int { return r.random.IntN(40) }) },
	"conversations": func(r *rig) {
		turns := make([]request, 4)
		for range 8 {
			for i, last := range turns {
				turns[i] = request{by: 1, prompt: slices.Concat(last.prompt, last.answer, r.words(40)), answer: r.words(150)}
			}
			r.send(turns...)
		}
	},
	"one key has all hits": func(r *rig) {
		prompt := r.words(1000)
		for range 20 {
			r.send(request{by: 1, prompt: prompt}, request{by: 2, prompt: slices.Concat(prompt[:200], r.words(800))})
		}
	},
	"others use the pod too": func(r *rig) {
		own, foreign := r.words(1000), r.words(3000)
		for range 20 {
			r.send(request{by: 1, prompt: slices.Concat(own, r.words(500))}, request{by: 2, prompt: foreign, isForeign: true})
			r.send(request{by: 2, prompt: r.words(2000), isForeign: true})
		}
	},
}

func TestEstimatesFollowTheEnginesCounter(t *testing.T) {
	for name, run := range workloads {
		for _, engine := range []struct {
			block     int64
			hidesSize bool
		}{{16, false}, {128, false}, {1, true}} {
			t.Run(fmt.Sprint(name, engine), func(t *testing.T) {
				r := newRig(engine.block, 30_000)
				r.hidesSize = engine.hidesSize
				r.pod.Queries = 1 // a health check
				run(r)
				t.Log(r.billed, r.hits)
				r.expectWithin(t, 0.1)
			})
		}
	}
}

func TestEstimatesOfSeveralTenantsFollowTheEnginesCounter(t *testing.T) {
	for name, run := range workloads {
		if name == "short prompts" { // only the template is cached, which cannot be told from another tenant's text
			continue
		}
		t.Run(name, func(t *testing.T) {
			r := newRig(16, 30_000)
			r.hasRivals = true
			run(r)
			r.expectWithin(t, 0.1)
		})
	}
}

func TestCountersCreditNoHitsOnAnotherTenantsText(t *testing.T) {
	billed := func(ignoresSalt bool, common int) int64 {
		r := newRig(16, 300_000)
		r.hasRivals, r.ignoresSalt, r.template = true, ignoresSalt, nil
		start := r.words(common)
		for _, size := range []int{800, 400, 2000, 800, 800} {
			text := slices.Concat(start, r.words(size))
			r.send(request{by: 1, prompt: text})
			r.tick()
			r.send(request{by: 2, prompt: text})
			r.tick()
		}
		return r.billed[2]
	}
	if got := billed(true, 0); got != 0 {
		t.Errorf("a tenant that repeated nothing was billed for %d cached tokens", got)
	}
	if got, want := billed(true, 1000), billed(false, 1000); got > want+want/20 {
		t.Errorf("with a common system prompt, it was billed for %d cached tokens, and for %d in a cache of its own", got, want)
	}
}

func TestIndexAloneGivesAnEstimate(t *testing.T) {
	for _, name := range []string{"one prompt ten times", "documents", "documents in a queue", "one key has all hits"} {
		t.Run(name, func(t *testing.T) {
			r := newRig(1, 300_000)
			r.hasNoMetrics, r.template = true, nil
			workloads[name](r)
			r.expectWithin(t, 0.1)
			if len(r.book.entries) > 0 {
				t.Errorf("%d entries are left", len(r.book.entries))
			}
		})
	}
}

func TestEngineWithoutCountersIsBelievedIfItReportsZero(t *testing.T) {
	prompt := Prompt{By: 1, Bytes: 4096, Blocks: 20}
	prompt.Match.Whole.Bytes = prefix.Bytes(20)
	var b Estimator
	b.Count(time.Unix(0, 0), Engine{})
	_, ticket := b.Open(time.Unix(1, 0), Prompt{By: 1})
	b.ReportNone(ticket)
	b.Close(ticket, 1000, 0)
	if q, _ := b.Open(time.Unix(2, 0), prompt); q.Tokens(1000) != 0 {
		t.Errorf("%d of 1000 tokens", q.Tokens(1000))
	}
}

func TestEvictedPromptsAreNotDiscounted(t *testing.T) {
	r := newRig(16, 30_000)
	r.template = nil
	r.documents(30, 3, 1, inTurn)
	r.expectWithin(t, 0)
}

func TestNewKeyHasNoCachedTokens(t *testing.T) {
	r := newRig(16, 30_000)
	workloads["short prompts"](r)
	r.send(request{by: 2, prompt: r.words(500)})
	if r.billed[2] != 0 {
		t.Errorf("its first request had %d", r.billed[2])
	}
}

func TestReportedCountsAreKept(t *testing.T) {
	r := newRig(16, 30_000)
	r.reports = true
	r.hidesSize = true
	r.template = nil
	workloads["one prompt ten times"](r)
	workloads["evictions"](r)
	r.expectWithin(t, 0)
}

func TestNoEstimateIfTheCacheIsOff(t *testing.T) {
	prompt := Prompt{By: 1, Bytes: 4096, Blocks: 20}
	prompt.Match.Whole.Bytes = prefix.Bytes(20)
	for engine, wantsEstimate := range map[Engine]bool{{}: true, {Block: 16, IsOff: true}: false, {Block: 16}: true, {Queries: 1}: true} {
		var b Estimator
		b.Count(time.Unix(0, 0), engine)
		if q, _ := b.Open(time.Unix(1, 0), prompt); (q.Tokens(1000) > 0) != wantsEstimate {
			t.Errorf("%+v: %d of 1000 tokens", engine, q.Tokens(1000))
		}
	}
}

func TestBookSurvivesLongRequestsRestartsAndSilence(t *testing.T) {
	r := newRig(16, 30_000)
	r.tick()
	_, long := r.book.Open(r.now, Prompt{By: 3})
	workloads["evictions"](r)
	r.book.Close(long, 100, 0)
	r.pod.Queries = 0
	r.pod.Hits = 0
	workloads["documents"](r)
	r.expectWithin(t, 0.1)
	for range 3 * maxEntries {
		_, ticket := r.book.Open(r.now, Prompt{By: 3})
		r.book.Close(ticket, 100, 0)
	}
	if len(r.book.entries) > maxEntries || len(r.book.readings) > maxReadings {
		t.Errorf("%d entries and %d readings", len(r.book.entries), len(r.book.readings))
	}
}

func TestInvalidQuoteEstimatesNothing(t *testing.T) {
	for _, text := range []string{"", "ask", "1 1 1 0 5", "-1 1 1 16 5", "2 1 1 16 5", "1 1 3000000 16 5", "1 1 1 16 9223372036854775807"} {
		if got := Parse(text).Tokens(1000); got != 0 {
			t.Errorf("%q gives %d", text, got)
		}
	}
}
