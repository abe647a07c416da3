package pool

import (
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/caches/cachedtokens"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
)

// This file connects each backend to the book in which package cachedtokens estimates what its engine does not report.

// CachedTokens returns the estimate that applies if the response reports no cached tokens.
func (l *Lease) CachedTokens() cachedtokens.Quote { return l.quote }

// quoteCachedTokens enters req in the backend's book. seen is the bytes of it that the pod was sent before, if the model has no
// cache-aware balancing.
func (l *Lease) quoteCachedTokens(now time.Time, req *regions.Request, seen int) {
	if req.Frontend != regions.OpenAI {
		return
	}
	b := l.backend
	path, _, _ := strings.Cut(req.URI, "?")
	prompt := cachedtokens.Prompt{By: l.by, Path: path, Bytes: req.PromptBytes, Blocks: max(len(req.Blocks), len(req.Prefix))}
	if len(req.Prefix) > 0 {
		prompt.Match = b.cache.match
	} else if _, bypassesCache := b.model.selector.(balance.CacheAware); !bypassesCache {
		prompt.Match = prefix.Match{Whole: prefix.Sent{Bytes: seen}}
	}
	l.quote, l.entry = b.cache.book.Open(now, prompt)
}

// countCachedTokens passes a new report from the pod to its book.
func (b *backend) countCachedTokens(now time.Time, f *regions.Facts) {
	reading := cachedtokens.Engine{Queries: f.CacheQueries, Hits: f.CacheHits, Size: f.CacheTokens, Block: f.CacheBlock, IsOff: f.CacheOff}
	if meter := b.cacheMeter(); meter != nil {
		reading.Size = meter.Estimate.Tokens(f.CacheTokens)
	}
	b.cache.book.Count(now, reading)
}
