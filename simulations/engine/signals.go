package engine

import (
	"cmp"
	"math"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/agent/signals"
	"github.com/rhumb-lb/rhumb/regions/caches/conversations"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
)

// scrapeEvery is the interval at which an agent reads the metrics of a busy pod.
var scrapeEvery = signals.DefaultOptions().Busy

// scrape passes the engine metrics of every responsive pod to the pool.
func (a *agent) scrape() {
	for _, p := range a.region.pods {
		a.scrapePod(p)
	}
}

// wantGauges schedules an extra scrape.
func (a *agent) wantGauges(id core.PodID) {
	const scrapeTime = 10 * time.Millisecond
	a.w.clock.After(scrapeTime, func() {
		if p := a.region.pod(id); p != nil && !a.ended {
			a.scrapePod(p)
		}
	})
}

func (a *agent) scrapePod(p *pod) {
	if p.state != up || p.spec.Facts == nil {
		return
	}
	now := a.w.clock.Time()
	if p.engine.LoadsOnDemand {
		a.pool.SetLoadedModels(now, p.id, []core.ModelName{p.spec.Loaded()})
	}
	for _, m := range p.serves {
		a.pool.SetFacts(now, p.id, m, p.spec.Facts(m))
	}
}

// gauges returns the metrics of a drill's pod.
func (p *pod) gauges(core.ModelName) core.Facts {
	running, waiting, kv := p.gpu.Gauges()
	if running > 0 && !p.halted() {
		p.counter++
	}
	return core.Facts{
		Active: running, Waiting: waiting, KV: core.Permille(kv * float64(core.Whole)), Generated: p.counter, At: p.region.w.clock.Time(),
		CacheTokens: p.cacheTokens(),
	}
}

// cacheTokens returns the size of the cache that the pod reports, or 0 if its memory is unlimited.
func (p *pod) cacheTokens() int64 {
	if p.kind.Room == math.MaxInt32 {
		return 0
	}
	return int64(p.kind.Room)
}

// cacheOverflow returns the default of that setting. As in an agent, only cache-aware balancing recognizes conversations.
func (r *region) cacheOverflow(model core.ModelName) conversations.Overflow {
	if r.balance(model) != balance.CacheAwareName {
		return conversations.Ignore
	}
	return conversations.Spill
}

// cacheReport returns the token counts that the engine reports for a completed request. Like the proxy,
// it leaves out those of a resumed stream.
func (s *exchange) cacheReport() (prompt, cached int) {
	if s.delivered > 0 {
		return 0, 0
	}
	return s.work.prompt, s.cached
}

// blocks returns the hashes that the gateway would compute for cache-aware balancing, one per block of the
// prompt. Simulated prompts have no text, so a block is identified by its position and by the name of the
// prefix in which it ends. Blocks that no other request can share are left out, unless their text has a name.
func (k *work) blocks() []uint64 {
	var out []uint64
	for shared := k.prefixes; ; {
		end := prefix.Bytes(len(out) + 1)
		for len(shared) > 0 && shared[0].Tokens*bytesPerToken < end {
			shared = shared[1:]
		}
		name := cmp.Or(k.conversation, k.ownText)
		if len(shared) > 0 {
			name = shared[0].Name
		} else if name == 0 {
			return out
		}
		if end > k.prompt*bytesPerToken || end == prefix.Bytes(len(out)) {
			return out
		}
		out = append(out, hashPart(name, end))
	}
}

// hashPart stands in for the hash of the named text up to an offset.
func hashPart(name uint64, end int) uint64 {
	h := (name*0x9e3779b97f4a7c15 + uint64(end)) * 0xbf58476d1ce4e5b9 // SplitMix64's multipliers
	return h ^ h>>31
}
