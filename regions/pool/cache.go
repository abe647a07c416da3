package pool

import (
	"math"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/routing/cachesize"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/balance"
	"github.com/rhumb-lb/rhumb/regions/internal/caches/kvcache"
	"github.com/rhumb-lb/rhumb/regions/prefix"
)

// cache is what an agent knows about a pod's prefix cache.
type cache struct {
	reported  int64            // its size in tokens, as last reported
	isOff     bool             // as last reported
	owner     *backend         // of the meter: the first of the pod's models that use the cache
	meter     *cachesize.Meter // nil until the engine reports on its cache
	retention kvcache.Retention
	recent    kvcache.RecentText
	lastSent  time.Time     // when this agent last sent it a prompt
	emptied   time.Time     // when the engine last started or loaded another version
	match     kvcache.Match // scratch space for Claim
}

func (b *backend) mayCache() bool { return !b.cache.isOff }

// describeCache fills in what a candidate has cached of the request's prompt.
func (p *Pool) describeCache(now time.Time, b *backend, req *regions.Request, c *balance.Candidate) {
	if len(req.Prefix) == 0 {
		return
	}
	b.cache.match = p.matchLocked(now, b, req)
	c.Cached = b.cache.retention.Expect(now, b.cache.match)
	c.Continues = b.cache.match.Continues
	c.ServiceBytes = b.model.serviceBytes()
	c.Parallel = b.parallel()
}

// describeSharingLocked fills in how much of the request's prompt other conversations share, and how much other text each
// candidate has in use. It returns the longest match of any candidate.
func (p *Pool) describeSharingLocked(now time.Time, choice *podChoice, req *regions.Request) (longest kvcache.Match) {
	if len(req.Prefix) == 0 {
		return longest
	}
	for _, b := range choice.backends {
		if b.cache.match.Whole.Bytes > longest.Whole.Bytes {
			longest = b.cache.match
		}
	}
	sharedBytes, sharedUses := p.sharedTexts.Find(now, req, longest.Whole.Bytes)
	for i, b := range choice.backends {
		var own kvcache.Match
		if b.cache.match.Whole.Bytes == longest.Whole.Bytes {
			own = b.cache.match
		}
		c := &choice.candidates[i]
		c.RecentBytes = b.cache.recent.Besides(now, own)
		c.SharedBytes = sharedBytes
		c.SharedUses = sharedUses
	}
	return longest
}

// recordPrompt records that the lease's pod is sent the request's prompt.
func (l *Lease) recordPrompt(now time.Time, req *regions.Request) {
	if len(req.Prefix) == 0 {
		return
	}
	b := l.backend
	l.pool.options.Prefixes.Add(now, string(b.pod.id), req)
	l.pool.recordHintsLocked(now, b, req)
	l.startTurn(now, req)
	l.forecast = &kvcache.Forecast{Match: b.cache.match, PromptBytes: req.PromptBytes, By: l.by}
	b.cache.lastSent = now
	b.cache.recent.Add(now, b.cache.match, prefix.Bytes(len(req.Prefix)))
}

// mayMiss reports whether a stream's time to first token depends mostly on whether the pod has evicted its
// prompt. That time then says little about the pod's speed.
func (l *Lease) mayMiss() bool {
	if l.forecast == nil {
		return false
	}
	fresh := l.forecast.PromptBytes - l.forecast.Whole.Bytes
	return l.uncached > 2*max(1, fresh)
}

// A pod is crowded if it has over crowdedFactor times the requests per slot of another candidate, plus crowdedSlack requests.
const (
	crowdedFactor = 2
	crowdedSlack  = 4
)

// doubtCrowdedCaches ignores the cache of a crowded pod of which nothing else is known. Without first tokens, gauges or
// reported hits, the pod may have a long queue and no cache at all. The candidates from withRoom on are full, so such a pod
// among them is removed.
func (choice *podChoice) doubtCrowdedCaches(now time.Time, req *regions.Request, withRoom int) {
	if len(req.Prefix) == 0 || req.Streams {
		return
	}
	lowest := math.Inf(1)
	for i := range choice.candidates {
		c := &choice.candidates[i]
		lowest = min(lowest, float64(c.InFlight)/float64(c.ModelSlots))
	}
	for i, b := range slices.Backward(choice.backends) {
		c := &choice.candidates[i]
		isOpaque := !b.cache.retention.HasHit() && now.Sub(b.gauged) >= gaugesFor
		if isOpaque && float64(c.InFlight) > crowdedFactor*lowest*float64(c.ModelSlots)+crowdedSlack {
			c.Cached = 0
			if i >= withRoom {
				choice.remove(i)
			}
		}
	}
}

// exclusiveBytes returns how much of what the chosen candidate has cached is not known to be on all the others too.
func (choice *podChoice) exclusiveBytes(chosen int) int {
	cached := choice.candidates[chosen].Cached
	if cached == 0 || len(choice.candidates) == 1 {
		return cached
	}
	common := cached
	for i := range choice.candidates {
		common = min(common, choice.candidates[i].Cached)
	}
	return cached - common
}

// paceDespiteMiss returns the part of a stream's relative time to first token that an eviction of its text cannot explain.
// Ejecting a pod for its misses would move all its conversations, and overflow the next pod's cache.
func (l *Lease) paceDespiteMiss(pace regions.Permille) regions.Permille {
	if pace <= regions.Whole || l.exclusive == 0 {
		return pace
	}
	return max(regions.Whole, regions.Permille(int64(pace)*int64(l.uncached)/int64(l.uncached+l.exclusive)))
}

// mayHaveOvertaken reports whether the pod may have read the prompt before the request that brought its text. A miss then
// is no eviction, and would keep a pod that has just got a popular prefix from getting more of its requests.
func (l *Lease) mayHaveOvertaken() bool {
	othersAreUnread := l.inFlight > 0
	if l.work > 0 { // a stream knows
		othersAreUnread = l.work > l.uncached
	}
	return othersAreUnread && l.forecast.Whole.Bytes > 0 && l.forecast.Whole.Age <= time.Second
}

// learnRetention corrects the cache estimates from the token counts of a completed request.
func (l *Lease) learnRetention(now time.Time, out regions.Outcome) {
	if l.forecast == nil {
		return
	}
	if isHit := 2*out.CachedTokens > out.PromptTokens; isHit || !l.mayHaveOvertaken() {
		l.backend.cache.retention.Learn(now, *l.forecast, out)
		l.backend.model.retention.Learn(now, *l.forecast, out)
	}
}

// prefillRate returns the prompt bytes that one of the model's pods reads per second, or 0 if unknown.
func (m *model) prefillRate() float64 {
	took := m.promptTTFT.Value().Duration()
	if took == 0 {
		return 0
	}
	return float64(m.promptBytes.Value()) / took.Seconds()
}

// readingRate is like prefillRate, but estimates the rate from the service time if no response was streamed.
func (m *model) readingRate() float64 {
	service := m.residence.Value().Duration()
	if rate := m.prefillRate(); rate > 0 || service == 0 {
		return rate
	}
	return float64(m.serviceBytes()) / service.Seconds()
}

// Caches returns what the model's pods in rotation are expected to have cached of the request's prompt. The result is zero if
// all their caches are off. Other regions, which probably run the same engine, then draw no request by their caches either.
func (p *Pool) Caches(now time.Time, req regions.Request) kvcache.Local {
	p.mu.Lock()
	defer p.mu.Unlock()
	var out kvcache.Local
	m := p.models[req.Model]
	if m == nil || !slices.ContainsFunc(m.backends, (*backend).mayCache) {
		return out
	}
	out.Evicted = m.retention.Evicted(now)
	out.BytesPerSecond = m.readingRate()
	p.readHintsLocked(now, m, &req)
	var among []*backend
	if m.maySample(&req) {
		among = p.hintedLocked(m, &req)
	} else {
		among = p.allowedLocked(m, req.Pods)
	}
	for _, b := range among {
		if b.open() == 0 || !b.fits(&req) {
			continue
		}
		match := p.matchLocked(now, b, &req)
		out.Cached = max(out.Cached, b.cache.retention.Expect(now, match))
		if match.Whole.Bytes > out.Longest.Whole.Bytes {
			out.Longest = match
		}
	}
	return out
}

// Backlog returns the time that the least busy of the model's pods needs for the prompts that it has yet to read, less
// the time that so many cached bytes save. The result is 0 if unknown.
func (p *Pool) Backlog(now time.Time, name regions.ModelName, cached int) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models[name]
	if m == nil || m.prefillRate() == 0 {
		return 0
	}
	// The rate says little about prompts far above the usual size, so a few huge ones must not send others away.
	longest := 2 * int(m.promptBytes.Value())
	least := 0
	for _, b := range m.backends {
		prompts := len(b.starting)
		for i := range b.peerLoads {
			prompts += b.peerLoads[i].starting
		}
		switch bytes := min(b.backlog(now), prompts*longest) - cached; {
		case b.open() == 0:
		case bytes <= 0:
			return 0
		case least == 0 || bytes < least:
			least = bytes
		}
	}
	return time.Duration(float64(least) / m.prefillRate() * float64(time.Second))
}
