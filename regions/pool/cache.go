package pool

import (
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/caches/cachedtokens"
	"github.com/rhumb-lb/rhumb/regions/caches/cachesize"
	"github.com/rhumb-lb/rhumb/regions/caches/conversations"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/caches/saltcheck"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
)

// cache is what an agent knows about a pod's prefix cache.
type cache struct {
	reported  int64                // the cache's size in tokens, as the engine last reported it
	isOff     bool                 // the engine last reported that it caches no prompts
	owner     *backend             // of the backends that share this cache, the one whose meter measures it
	meter     *cachesize.Estimator // measures the cache's real size; nil until the engine reports on its cache
	retention prefix.Retention
	recent    prefix.RecentText
	book      cachedtokens.Estimator
	salts     *saltcheck.Checks // of the engine's current process
	lastSent  time.Time         // when this agent last sent the pod a prompt
	emptied   time.Time         // when the engine last started or loaded another version
	match     prefix.Match      // scratch space for Claim
}

// empty records that the cache is empty, because the engine has started or has loaded another version of the model.
func (c *cache) empty(now time.Time) {
	c.emptied = now
	c.salts = new(saltcheck.Checks)
	if c.meter != nil {
		c.meter.Empty()
	}
}

// forget discards what was learned about the cache of an earlier process. It keeps the book, which holds running requests.
func (c *cache) forget() { *c = cache{emptied: c.emptied, book: c.book, salts: new(saltcheck.Checks)} }

// sharedMeter returns the meter that measures the cache's size, which may be that of another backend. It returns nil if
// there is none.
func (c *cache) sharedMeter() *cachesize.Estimator {
	if c.owner == nil {
		return nil
	}
	return c.owner.cache.meter
}

// modelCaches is what an agent knows about the prefix caches of all of a model's pods.
type modelCaches struct {
	retention prefix.Retention // how long the caches keep prompts
	seen      seenBlocks       // where prompts were sent; zero until a prompt is recorded
	sizes     []*cachesize.Estimate
}

// prompt is the part of a lease that relates the request's prompt to the pod's cache.
type prompt struct {
	size     requestSize
	unseen   int                 // bytes that the pod probably has not cached, with any selector; 0 if unsure
	forecast *prefix.Forecast    // the expected cache hit; nil unless the request has prompt hashes
	kept     int                 // the bytes of the forecast's match that the size of the cache allowed for
	turn     *conversations.Turn // nil unless the model's ledger counts the request
	quote    cachedtokens.Quote
	own      cachedtokens.Quote
	salts    *saltcheck.Checks
	entry    cachedtokens.Ticket
}

func (b *backend) mayCache() bool { return !b.cache.isOff }

// maxCacheSizes is the most estimates of cache size that a model keeps. A model needs one for each kind of GPU or
// configuration among its pods.
const maxCacheSizes = 16

// sizeFor returns the estimate of the real cache size of those of the model's pods that report a size of reported tokens.
// It creates the estimate if necessary.
func (c *modelCaches) sizeFor(reported int64) *cachesize.Estimate {
	if i := slices.IndexFunc(c.sizes, func(e *cachesize.Estimate) bool { return e.Covers(reported) }); i >= 0 {
		return c.sizes[i]
	}
	made := &cachesize.Estimate{Shown: cachesize.Shown{Reported: reported}}
	c.sizes = append(c.sizes[max(0, len(c.sizes)+1-maxCacheSizes):], made)
	return made
}

// applyCacheFacts records what f, a new report from the pod, says about the pod's cache, and passes the counts of hits to
// the meter that measures the cache's real size.
func (b *backend) applyCacheFacts(now time.Time, f *core.Facts) {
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
		c.meter = new(cachesize.Estimator)
	}
	if estimate := b.model.caches.sizeFor(f.CacheTokens); estimate != c.meter.Estimate {
		c.meter.Empty()
		c.meter.Estimate = estimate
	}
	c.meter.Count(now, cachesize.Counters{Queries: f.CacheQueries, Hits: f.CacheHits})
}

// sharesCacheWith reports whether other, a backend of the same pod, runs on the same engine as b and so uses the same
// cache. It reports true if other is b.
func (b *backend) sharesCacheWith(other *backend) bool {
	return other == b || other.discovery.listed && b.facts.Engine != "" && other.facts.Engine == b.facts.Engine
}

// recordPrompt records that req's prompt is being sent to the lease's pod, which is expected to have cached that many bytes
// of it.
func (l *Lease) recordPrompt(now time.Time, req *core.Query, cached int) {
	if len(req.Prefix) > 0 {
		l.indexPrompt(now, req)
	}
	l.prompt.size = sizeOf(&req.Request)
	l.prompt.unseen = max(1, req.PromptBytes-cached)
	var seen int
	if req.Prefix == nil {
		seen, l.prompt.unseen = l.backend.unseenBytes(&req.Request, &l.pool.prompts.seen)
	}
	l.quoteCachedTokens(now, &req.Request, seen)
}

// endPrompt removes the lease's request, which has ended with out, from the backend's book and the model's ledger.
func (l *Lease) endPrompt(now time.Time, out *core.Outcome) {
	if out.NoneCached {
		l.backend.cache.book.ReportNone(l.prompt.entry)
	}
	l.backend.cache.book.Close(l.prompt.entry, int64(out.PromptTokens), int64(out.CachedTokens))
	if l.prompt.turn != nil {
		l.backend.model.ledger.End(now, l.prompt.turn, out)
	}
}

// indexPrompt records the hashes of req's prompt, so that later requests can find it in the cache of the lease's pod.
func (l *Lease) indexPrompt(now time.Time, req *core.Query) {
	b := l.backend
	l.pool.prompts.index.Add(now, string(b.pod.id), &req.Request)
	l.pool.prompts.recordHints(now, b, req)
	l.prompt.kept = b.model.ledger.Kept(&req.Request, b.pod.ledgerName(), b.cache.match).Whole.Bytes
	l.startTurn(now, req)
	l.prompt.forecast = &prefix.Forecast{Match: b.cache.match, PromptBytes: req.PromptBytes, By: l.by}
	b.cache.lastSent = now
	b.cache.recent.Add(now, b.cache.match, prefix.Bytes(len(req.Prefix)))
}

// mayMiss reports whether a stream's time to first token depends mostly on whether the pod has evicted text that it was
// sent before. That time then says little about the pod's speed.
func (l *Lease) mayMiss() bool {
	if l.prompt.forecast == nil {
		return false
	}
	fresh := l.prompt.forecast.PromptBytes - l.prompt.forecast.Whole.Bytes
	return l.stream.uncached > 2*max(1, fresh)
}

// mayHaveOvertaken reports whether the pod may have read this request's prompt before that of the earlier request which was
// to put the same text in the cache. A cache miss is then no sign of an eviction. Counting it as one would keep a pod that
// has just got a popular prefix from getting more requests with that prefix.
func (l *Lease) mayHaveOvertaken() bool {
	othersAreUnread := l.arrival.inFlight > 0
	if l.stream.work > 0 { // for a stream, the unread bytes that were ahead of it are known
		othersAreUnread = l.stream.work > l.stream.uncached
	}
	return othersAreUnread && l.prompt.forecast.Whole.Bytes > 0 && l.prompt.forecast.Whole.Age <= time.Second
}

// learnRetention corrects the estimates of how long the pod's and the model's caches keep text. It compares the expected
// cache hit with the cached tokens that the engine has reported for a completed request. A pod's estimate leaves out
// the misses that the size of its cache explains, because [backend.expectCached] already allows for those.
func (l *Lease) learnRetention(now time.Time, out core.Outcome) {
	if l.prompt.forecast == nil {
		return
	}
	if isHit := 2*out.CachedTokens > out.PromptTokens; isHit || !l.mayHaveOvertaken() {
		unexplained := *l.prompt.forecast
		unexplained.Match = unexplained.UpTo(l.prompt.kept)
		l.backend.cache.retention.Learn(now, unexplained, out)
		l.backend.model.caches.retention.Learn(now, *l.prompt.forecast, out)
	}
}

// Each backend has a book, in which package cachedtokens estimates the cached tokens that its engine does not report.

// CachedTokens returns the estimate that applies if the response reports no cached tokens.
func (l *Lease) CachedTokens() cachedtokens.Quote { return l.prompt.quote }

// OwnTokens returns the estimate of what the request's own tenant has sent the pod before.
func (l *Lease) OwnTokens() cachedtokens.Quote { return l.prompt.own }

// quoteCachedTokens enters req in the backend's book. seen is the bytes of it that the pod was sent before, if the model has no
// cache-aware balancing.
func (l *Lease) quoteCachedTokens(now time.Time, req *core.Request, seen int) {
	if req.Frontend != core.OpenAI {
		return
	}
	b := l.backend
	path, _, _ := strings.Cut(req.URI, "?")
	prompt := cachedtokens.Prompt{By: l.by, Path: path, Bytes: req.PromptBytes, Blocks: max(len(req.Blocks), len(req.Prefix))}
	prompt.HasRivals = req.CacheSalt != ""
	if len(req.Prefix) > 0 {
		prompt.Match = b.cache.match
	} else if _, bypassesCache := b.model.selector.(balance.CacheAware); !bypassesCache {
		prompt.Match = prefix.Match{Whole: prefix.Sent{Bytes: seen}}
	}
	l.prompt.quote, l.prompt.entry = b.cache.book.Open(now, prompt)
	l.prompt.own = cachedtokens.Own(prompt)
}

// countCachedTokens passes a new report from the pod to its book.
func (b *backend) countCachedTokens(now time.Time, f *core.Facts) {
	reading := cachedtokens.Engine{Queries: f.CacheQueries, Hits: f.CacheHits, Size: f.CacheTokens, Block: f.CacheBlock, IsOff: f.CacheOff}
	if meter := b.cache.sharedMeter(); meter != nil {
		reading.Size = meter.Estimate.Tokens(f.CacheTokens)
	}
	b.cache.book.Count(now, reading)
}

const (
	// seenSize is the number of prompt blocks that one table of seenBlocks remembers as sent to a pod. A table takes 256
	// KiB.
	seenSize = 1 << 16
	// maxSeenTables is the number of models that get a table of their own for the prompt blocks that were sent to their
	// pods. Further models share those tables.
	maxSeenTables = 16
)

// seenTables holds the hash tables in which a pool's models record which prompt blocks were sent to which pods; see
// seenBlocks.
type seenTables struct {
	tables [maxSeenTables]*[seenSize]uint32
	users  uint64
}

// next returns an empty record of sent prompt blocks for one more model, and allocates its table if necessary.
func (t *seenTables) next() seenBlocks {
	table := &t.tables[t.users%maxSeenTables]
	if *table == nil {
		*table = new([seenSize]uint32)
	}
	salt := t.users / maxSeenTables * 0xbf58476d1ce4e5b9
	t.users++
	return seenBlocks{*table, salt}
}

// seenBlocks records which prompt blocks this agent has sent to which pods, for a model without cache-aware balancing. The
// measurement of speed needs this to tell a cache miss from a slow pod. Otherwise a region with cold caches would look
// slow, lose its clients and never warm up. If two entries collide in the table, the newer overwrites the older.
type seenBlocks struct {
	table *[seenSize]uint32
	salt  uint64 // distinguishes the models that share a table
}

// record notes that holder, which identifies a pod, was sent a prompt with the given block hashes. It returns how many
// leading bytes of the prompt that holder had been sent before.
func (t *seenBlocks) record(holder uint64, blocks []uint64) int {
	for n := len(blocks); n > 0; n-- {
		key := blocks[n-1] ^ holder*0x9e3779b97f4a7c15 ^ t.salt
		entry := &t.table[key%seenSize]
		tag := uint32(key >> 32)
		if *entry == tag {
			return prefix.Bytes(n)
		}
		*entry = tag
	}
	return 0
}

// anyPod stands in for a pod in seenBlocks. Every prompt is also recorded under it, which shows whether any pod has been
// sent that text.
const anyPod = 1 << 63

// unseenBytes records that b's pod is sent req's prompt, and returns how many bytes of the prompt the pod was sent before, and
// how many it has probably not cached. The latter is 0 if that is in doubt: the prompt begins like one that went to another
// pod, so another agent may have sent the same text to this pod too.
func (b *backend) unseenBytes(req *core.Request, tables *seenTables) (seen, unseen int) {
	if len(req.Blocks) == 0 {
		return 0, max(1, req.PromptBytes)
	}
	m := b.model
	if m.caches.seen.table == nil {
		m.caches.seen = tables.next()
	}
	// The holder includes the count of outages, because a pod that has left rotation has probably lost its cache.
	seen = m.caches.seen.record(uint64(b.checks.outages)<<32|uint64(b.pod.draw), req.Blocks)
	here := max(1, req.PromptBytes-seen)
	anywhere := max(1, req.PromptBytes-m.caches.seen.record(anyPod, req.Blocks))
	if 2*here > 3*anywhere {
		return seen, 0
	}
	return seen, here
}
