package cachesize

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

const (
	turnTokens = 50_000
	keptTurns  = 20
	kept       = keptTurns * turnTokens
)

// engine keeps the last keptTurns conversations, and gets one turn a second.
type engine struct {
	Estimator
	now      time.Time
	rng      *rand.Rand
	cached   []uint32 // oldest first
	counters Counters
	// loses returns the share of a cached conversation that misses nevertheless.
	loses      func(sender uint32) float64
	changing   uint32 // the number of conversations that always miss
	lasts      int    // the seconds until a turn ends and is counted
	running    []func()
	hasDetails bool // responses state their cached tokens
	onlyHits   bool
	twoTenant  bool
}

func newEngine(reported int64) *engine {
	return &engine{
		Estimator: Estimator{Estimate: &Estimate{Shown: Shown{Reported: reported}}},
		now:       time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC),
		rng:       rand.New(rand.NewPCG(1, 2)),
		loses:     func(uint32) float64 { return 0 },
	}
}

func (e *engine) run(conversations int, d time.Duration) {
	for range int(d / time.Second) {
		id := uint32(e.rng.IntN(conversations))
		var sender uint32
		if e.twoTenant && id%4 == 0 {
			sender = 1
		}
		prompt := Prompt{Blocks: []uint32{2 * id, 2*id + 1}, TokensIn: func(n int) int64 { return int64(n) * turnTokens / 2 }}
		e.Send(sender, prompt)
		var hits uint64
		if at := slices.Index(e.cached, id); at >= 0 {
			if id >= e.changing {
				hits = uint64(turnTokens * (1 - e.loses(sender)))
			}
			e.cached = slices.Delete(e.cached, at, at+1)
		}
		e.cached = append(e.cached[max(0, len(e.cached)+1-keptTurns):], id)
		e.running = append(e.running, func() {
			e.counters.Hits += hits
			if !e.onlyHits {
				e.counters.Queries += turnTokens
			}
			if e.hasDetails {
				e.Report(prompt.Blocks, int64(hits))
			}
			e.Finish(prompt)
		})
		if len(e.running) > e.lasts {
			e.running[0]()
			e.running = e.running[1:]
		}
		e.now = e.now.Add(time.Second)
		e.Count(e.now, e.counters)
	}
}

func (e *engine) size() int64 { return e.Estimate.Tokens(e.Estimate.Reported) }

func TestFullCacheShowsItsSize(t *testing.T) {
	for _, reported := range []int64{0, kept / 3, kept, 8 * kept} {
		for _, onlyHits := range []bool{false, true} {
			e := newEngine(reported)
			e.onlyHits = onlyHits
			e.run(keptTurns*3/2, 10*time.Minute)
			if proven := e.Estimate.Proven; !isWithin(e.size(), kept, 0.2) || proven > kept || proven < kept*3/4 {
				t.Errorf("reported as %d, only hits %t: size %d, %+v", reported, onlyHits, e.size(), e.Estimate.Shown)
			}
		}
	}
}

func TestCollapseShowsSoon(t *testing.T) {
	e := newEngine(8 * kept)
	e.run(keptTurns/2, time.Hour)
	if e.size() != 8*kept || e.Estimate.Proven > kept/2 {
		t.Errorf("while half full: size %d, %+v", e.size(), e.Estimate.Shown)
	}
	e.run(3*keptTurns, 90*time.Second)
	if e.size() > 2*kept {
		t.Errorf("after the collapse: size %d, %+v", e.size(), e.Estimate.Shown)
	}
}

func TestOtherMissesDoNotShrinkACache(t *testing.T) {
	const conversations = keptTurns * 3 / 4
	for name, disturb := range map[string]func(*engine){
		"the larger of two tenants misses": func(e *engine) {
			e.loses = func(sender uint32) float64 { return float64(1 - sender) }
		},
		"the engine restarts": func(e *engine) {
			e.cached = nil
			e.counters = Counters{}
		},
		"the cache is cleared":             func(e *engine) { e.cached = nil },
		"the template edits earlier turns": func(e *engine) { e.loses = func(uint32) float64 { return 0.25 } },
		"most conversations change their first words": func(e *engine) {
			e.twoTenant = false
			e.changing = conversations * 3 / 4
		},
		"half of all turns miss":            func(e *engine) { e.loses = func(uint32) float64 { return float64(e.rng.IntN(2)) } },
		"every turn misses its second half": func(e *engine) { e.loses = func(uint32) float64 { return 0.5 } },
		"nearly every turn misses":          func(e *engine) { e.loses = func(uint32) float64 { return 0.99 } },
		"the engine does not count its hits": func(e *engine) {
			e.counters.Hits = 0
			e.loses = func(uint32) float64 { return 1 }
		},
	} {
		for _, before := range []time.Duration{0, 5 * time.Minute} {
			e := newEngine(kept)
			e.twoTenant = true
			e.run(conversations, before)
			disturb(e)
			for range 120 {
				e.run(conversations, 10*time.Second)
				if e.size() != kept {
					t.Fatalf("%s after %v: size %d, %+v", name, before, e.size(), e.Estimate.Shown)
				}
			}
		}
	}
}

func TestResponsesShowTheCollapseOfABusyCache(t *testing.T) {
	e := newEngine(8 * kept)
	e.lasts = 8
	e.hasDetails = true
	e.run(4*keptTurns, 2*time.Minute)
	if e.size() > 2*kept {
		t.Errorf("size %d, %+v", e.size(), e.Estimate.Shown)
	}
}

func TestDeepHitsLiftALimit(t *testing.T) {
	e := newEngine(kept)
	e.Estimate.Limit = kept / 5
	e.changing = keptTurns / 2
	e.run(keptTurns*3/4, 2*time.Minute)
	if e.size() != kept {
		t.Errorf("size %d, %+v", e.size(), e.Estimate.Shown)
	}
}

// An engine that counts hits as requests end shows little about any single prompt.
func TestOtherMissesDoNotShrinkABusyCache(t *testing.T) {
	for i, before := range []time.Duration{0, 5 * time.Minute, 0, 5 * time.Minute} {
		e := newEngine(10 * kept)
		e.hasDetails = i >= 2
		e.lasts = 8
		e.run(keptTurns/2, before)
		e.loses = func(uint32) float64 { return float64(e.rng.IntN(2)) }
		for range 120 {
			e.run(keptTurns, 10*time.Second)
			if e.size() != 10*kept {
				t.Fatalf("after %v: size %d, %+v", before, e.size(), e.Estimate.Shown)
			}
		}
	}
}

func TestLastingCollapseRefutesAProof(t *testing.T) {
	e := newEngine(0)
	e.Estimate.Proven = 5 * kept
	e.run(3*keptTurns, 4*time.Minute)
	if e.Estimate.Proven != 5*kept {
		t.Errorf("after four minutes: %+v", e.Estimate.Shown)
	}
	e.run(3*keptTurns, 4*time.Minute)
	if e.Estimate.Proven > kept || !isWithin(e.size(), kept, 0.2) {
		t.Errorf("after eight minutes: %+v", e.Estimate.Shown)
	}
}

func TestRecordOfTextIsBounded(t *testing.T) {
	e := newEngine(0)
	e.run(1<<30, time.Hour)
	if len(e.recency.uses) > maxUses || len(e.recency.blocks) > 2*maxUses {
		t.Errorf("the record has %d uses and %d blocks", len(e.recency.uses), len(e.recency.blocks))
	}
}

// BenchmarkSend times a turn of 50,000 tokens on a pod that has other turns pending. Each reuses a shared prompt and its own text.
func BenchmarkSend(b *testing.B) {
	const blocks, sharedBlocks = 50, 5
	for _, pending := range []int{16, 128, maxUses} {
		for _, reports := range []bool{true, false} {
			b.Run(fmt.Sprintf("pending=%d/reports=%t", pending, reports), func(b *testing.B) {
				m := Estimator{Estimate: new(Estimate), counting: true, reports: reports}
				prompts := make([]Prompt, pending)
				for i := range prompts {
					prompts[i].TokensIn = func(n int) int64 { return int64(n) * turnTokens / blocks }
					for n := range blocks {
						prompts[i].Blocks = append(prompts[i].Blocks, uint32(n+min(1, n/sharedBlocks)*i*blocks))
					}
				}
				rng := rand.New(rand.NewPCG(1, 2))
				for b.Loop() {
					p := prompts[rng.IntN(pending)]
					m.Send(0, p)
					m.Finish(p)
					m.pending = m.pending[max(0, len(m.pending)-pending):]
				}
			})
		}
	}
}
