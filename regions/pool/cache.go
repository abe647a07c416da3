package pool

import (
	"math"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/caches/cachedtokens"
	"github.com/rhumb-lb/rhumb/regions/caches/cachesize"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
)

// cache is what an agent knows about a pod's prefix cache.
type cache struct {
	reported  int64            // the cache's size in tokens, as the engine last reported it
	isOff     bool             // the engine last reported that it caches no prompts
	owner     *backend         // of the backends that share this cache, the one whose meter measures it
	meter     *cachesize.Meter // measures the cache's real size; nil until the engine reports on its cache
	retention prefix.Retention
	recent    prefix.RecentText
	book      cachedtokens.Book
	lastSent  time.Time    // when this agent last sent the pod a prompt
	emptied   time.Time    // when the engine last started or loaded another version
	match     prefix.Match // scratch space for Claim
}

func (b *backend) mayCache() bool { return !b.cache.isOff }

// describeCache fills in the fields of c, the description of b as a candidate, that say how much of req's prompt b has
// cached and what that is worth.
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

// describeSharingLocked fills in, for each candidate, how much of req's prompt other conversations share, and how much other
// text has recently been used in the candidate's cache. It returns the longest leading part of the prompt that any candidate
// has been sent before.
func (p *Pool) describeSharingLocked(now time.Time, choice *podChoice, req *regions.Request) (longest prefix.Match) {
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
		var own prefix.Match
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

// recordPrompt records that req's prompt is being sent to the lease's pod, so that later requests can find it in that pod's
// cache.
func (l *Lease) recordPrompt(now time.Time, req *regions.Request) {
	if len(req.Prefix) == 0 {
		return
	}
	b := l.backend
	l.pool.options.Prefixes.Add(now, string(b.pod.id), req)
	l.pool.recordHintsLocked(now, b, req)
	l.startTurn(now, req)
	l.forecast = &prefix.Forecast{Match: b.cache.match, PromptBytes: req.PromptBytes, By: l.by}
	b.cache.lastSent = now
	b.cache.recent.Add(now, b.cache.match, prefix.Bytes(len(req.Prefix)))
}

// mayMiss reports whether a stream's time to first token depends mostly on whether the pod has evicted text that it was
// sent before. That time then says little about the pod's speed.
func (l *Lease) mayMiss() bool {
	if l.forecast == nil {
		return false
	}
	fresh := l.forecast.PromptBytes - l.forecast.Whole.Bytes
	return l.uncached > 2*max(1, fresh)
}

// For doubtCrowdedCaches, a pod is crowded if it has more than crowdedFactor times the requests per slot of the least
// loaded candidate, plus crowdedSlack requests.
const (
	crowdedFactor = 2
	crowdedSlack  = 4
)

// doubtCrowdedCaches stops crediting a candidate with cached text if it has far more requests than the others (see
// crowdedFactor), and nothing else is known about the pod. Without first tokens, gauges or reported cache hits, the pod may
// have a long queue and no cache at all. The candidates from index withRoom on are full and were added only for their
// caches, so such a pod among them is removed.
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

// exclusiveBytes returns how many more bytes of the prompt the candidate at index chosen has cached than the candidate with
// the fewest. If there is no other candidate, all its cached bytes count. A miss of those bytes must not make the chosen pod
// look slow.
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

// paceDespiteMiss returns a stream's pace, less the slowness that a cache miss could explain if the pod has evicted the
// stream's text. Misses must not make a pod look slow: ejecting it would move all its conversations, and overflow the next
// pod's cache.
func (l *Lease) paceDespiteMiss(pace regions.Permille) regions.Permille {
	if pace <= regions.Whole || l.exclusive == 0 {
		return pace
	}
	return max(regions.Whole, regions.Permille(int64(pace)*int64(l.uncached)/int64(l.uncached+l.exclusive)))
}

// mayHaveOvertaken reports whether the pod may have read this request's prompt before that of the earlier request which was
// to put the same text in the cache. A cache miss is then no sign of an eviction. Counting it as one would keep a pod that
// has just got a popular prefix from getting more requests with that prefix.
func (l *Lease) mayHaveOvertaken() bool {
	othersAreUnread := l.inFlight > 0
	if l.work > 0 { // for a stream, the unread bytes that were ahead of it are known
		othersAreUnread = l.work > l.uncached
	}
	return othersAreUnread && l.forecast.Whole.Bytes > 0 && l.forecast.Whole.Age <= time.Second
}

// learnRetention corrects the estimates of how long the pod's and the model's caches keep text. It compares the expected
// cache hit with the cached tokens that the engine has reported for a completed request.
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

// readingRate returns the prompt bytes that one of the model's pods reads per second, or 0 if that is unknown. Unlike
// prefillRate, it estimates the rate from the service time if no response was streamed.
func (m *model) readingRate() float64 {
	service := m.residence.Value().Duration()
	if rate := m.prefillRate(); rate > 0 || service == 0 {
		return rate
	}
	return float64(m.serviceBytes()) / service.Seconds()
}

// Caches returns how much of req's prompt the model's pods in rotation are expected to have cached, for comparing this
// region with others. The result is zero if the caches of all the pods are off. Other regions probably run the same engine,
// so their caches then attract no requests either.
func (p *Pool) Caches(now time.Time, req regions.Request) prefix.Local {
	p.mu.Lock()
	defer p.mu.Unlock()
	var out prefix.Local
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
	if sharedBytes, uses := p.sharedTexts.Find(now, &req, out.Longest.Whole.Bytes); sharedBytes == out.Longest.Whole.Bytes {
		out.SharedUses = uses
	}
	return out
}

// Backlog returns the time that the least busy of the named model's pods needs to read the prompts that it has not read
// yet, less the time that its cache saves on a new prompt. cached is the number of bytes of that prompt that are in the
// cache. The result is 0 if the time is unknown.
func (p *Pool) Backlog(now time.Time, name regions.ModelName, cached int) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models[name]
	if m == nil || m.prefillRate() == 0 {
		return 0
	}
	// The reading rate says little about prompts far above the usual size. Each prompt therefore counts for at most twice
	// the mean, so that a few huge prompts do not send other requests to another region.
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
