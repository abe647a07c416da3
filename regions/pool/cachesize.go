package pool

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/caches/cachesize"
	"github.com/rhumb-lb/rhumb/regions/caches/conversations"
)

// This file gives each model's ledger the sizes of its pods' caches, which package cachesize measures.

// maxCacheSizes is the most estimates of cache size that a model keeps. A model needs one for each kind of GPU or
// configuration among its pods.
const maxCacheSizes = 16

// cacheSizeFor returns the estimate of the real cache size of those of the model's pods that report a size of reported
// tokens. It creates the estimate if necessary.
func (m *model) cacheSizeFor(reported int64) *cachesize.Estimate {
	if i := slices.IndexFunc(m.cacheSizes, func(e *cachesize.Estimate) bool { return e.Covers(reported) }); i >= 0 {
		return m.cacheSizes[i]
	}
	made := &cachesize.Estimate{Shown: cachesize.Shown{Reported: reported}}
	m.cacheSizes = append(m.cacheSizes[max(0, len(m.cacheSizes)+1-maxCacheSizes):], made)
	return made
}

// applyCacheFacts records what f, a new report from the pod, says about the pod's cache, and passes the counts of hits to
// the meter that measures the cache's real size.
func (b *backend) applyCacheFacts(now time.Time, f *regions.Facts) {
	c := &b.cache
	c.reported = f.CacheTokens
	c.isOff = f.CacheOff
	b.countCachedTokens(now, f)
	c.owner = b
	if isLLM := f.CacheTokens > 0 || f.CacheHits > 0; isLLM && f.Engine != "" {
		c.owner = b.pod.backends[slices.IndexFunc(b.pod.backends, b.sharesCacheWith)]
	}
	if c.owner != b || c.meter == nil && f.CacheTokens == 0 && f.CacheQueries == 0 && f.CacheHits == 0 {
		return
	}
	if c.meter == nil {
		c.meter = new(cachesize.Meter)
	}
	if estimate := b.model.cacheSizeFor(f.CacheTokens); estimate != c.meter.Estimate {
		c.meter.Empty()
		c.meter.Estimate = estimate
	}
	c.meter.Count(now, cachesize.Counters{Queries: f.CacheQueries, Hits: f.CacheHits})
}

// sharesCacheWith reports whether other, a backend of the same pod, runs on the same engine as b and so uses the same
// cache. It reports true if other is b.
func (b *backend) sharesCacheWith(other *backend) bool {
	return other == b || other.listed && b.facts.Engine != "" && other.facts.Engine == b.facts.Engine
}

// cacheMeter returns the meter that measures the size of the cache that the backend uses, or nil if there is none.
func (b *backend) cacheMeter() *cachesize.Meter {
	if b.cache.owner == nil {
		return nil
	}
	return b.cache.owner.cache.meter
}

// emptyCache records that the pod's cache is empty, because the engine has started or has loaded another version of the model.
func (b *backend) emptyCache(now time.Time) {
	b.cache.emptied = now
	if b.cache.meter != nil {
		b.cache.meter.Empty()
	}
}

// ledgerPod describes the backend's cache for the model's ledger. stated is the size in tokens that the operator has set,
// or 0.
func (b *backend) ledgerPod(stated int64) conversations.Pod {
	pod := conversations.Pod{Name: b.pod.name(), Tokens: b.cache.reported, Meter: b.cacheMeter()}
	switch {
	case stated > 0:
		pod.Tokens = stated
		pod.Proven = stated
	case pod.Meter != nil:
		pod.Tokens = pod.Meter.Estimate.Tokens(b.cache.reported)
		pod.Proven = pod.Meter.Estimate.Assured()
	}
	if b.facts.Engine == "" || pod.Tokens == 0 && pod.Proven == 0 {
		return pod
	}
	var others float64
	for _, other := range b.pod.backends {
		if other != b && b.sharesCacheWith(other) {
			others += other.model.ledger.TokensPerPod()
		}
	}
	return pod.Sharing(b.model.ledger.TokensPerPod(), others)
}

// ledgerPodsLocked describes the caches of m's pods in rotation, for m's ledger. A new pod is left out until it reports the
// size of its cache, or has served a request without reporting a size.
func (p *Pool) ledgerPodsLocked(m *model) (pods []conversations.Pod) {
	var stated int64
	if p.options.CacheTokens != nil {
		stated = p.options.CacheTokens(m.name)
	}
	isMetered := func(b *backend) bool { return b.cacheMeter() != nil }
	if stated == 0 && m.ledger.IsEmpty() && len(m.ledgerPods) == 0 && !slices.ContainsFunc(m.backends, isMetered) {
		return nil // no cache is known, as for any model that is not an LLM
	}
	for _, b := range m.backends {
		if b.open() == 0 || b.fenced() {
			continue
		}
		if pod := b.ledgerPod(stated); pod.Tokens > 0 || b.served > 0 {
			pods = append(pods, pod)
		}
	}
	return pods
}
