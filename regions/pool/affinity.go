package pool

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
)

// A request may wait for a full pod that has its prompt cached (a warm pod), even though another pod has a free slot. If
// requests left their pod whenever it was full, their prompts would be read again on other pods, which would evict other
// prompts and fill more pods.

// describeCache fills in the fields of c, the description of b as a candidate, that say how much of req's prompt b has
// cached and what that is worth.
func (pi *promptIndex) describeCache(now time.Time, b *backend, req *core.Query, c *balance.Candidate) {
	if len(req.Prefix) == 0 {
		return
	}
	b.cache.match = pi.match(now, b, &req.Request)
	c.Cached = b.expectCached(now, &req.Request, b.cache.match)
	c.Continues = b.cache.match.Continues
	c.Prefill -= b.backlog(now) - b.unread(now)
	c.ServiceBytes = b.model.latency.serviceBytes()
	c.Parallel = b.parallel()
}

// survivingShare is the share of the text that a pod should have evicted which still counts as cached there, so that the
// pod wins among equals. A cache may be larger than it is known to be, and only the requests that return to it can show that.
const survivingShare = 0.02

// expectCached returns how many bytes of req's prompt b's cache is expected to hold. sent is the part that the pod was sent.
func (b *backend) expectCached(now time.Time, req *core.Request, sent prefix.Match) int {
	kept := b.model.ledger.Kept(req, b.pod.ledgerName(), sent)
	return b.cache.retention.Expect(now, kept) + int(survivingShare*float64(sent.Whole.Bytes-kept.Whole.Bytes))
}

// describeSharing fills in, for each candidate, how much of req's prompt other conversations share, and how much other
// text has recently been used in the candidate's cache. It returns the longest leading part of the prompt that any candidate
// has been sent before.
func (pi *promptIndex) describeSharing(now time.Time, choice *podChoice, req *core.Query) (longest prefix.Match) {
	if len(req.Prefix) == 0 {
		return longest
	}
	for _, b := range choice.backends {
		if b.cache.match.Whole.Bytes > longest.Whole.Bytes {
			longest = b.cache.match
		}
	}
	sharedBytes, sharedUses := pi.sharedTexts.Find(now, &req.Request, longest.Whole.Bytes)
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

// addWarmPodsLocked adds to the candidates each full pod that has more of req's prompt cached than any pod with room. If
// the selector picks such a pod, the request waits in the engine's own queue, where all agents count it. If that pod must
// not be sent another request, the request waits in the gateway instead; choice.awaited lists those pods.
func (p *Pool) addWarmPodsLocked(now time.Time, choice *podChoice, req *core.Query) {
	choice.awaited = choice.awaited[:0]
	if len(req.Prefix) == 0 || len(req.Tried) > 0 || p.reserves.restrains(now, req) {
		return
	}
	held := now.Sub(cmp.Or(req.HeldSince, now))
	longest := 0
	for i := range choice.candidates {
		longest = max(longest, choice.candidates[i].Cached)
	}
	for _, b := range choice.full {
		if !b.trusted() || b.open() < b.size.Slots {
			continue
		}
		c, _ := b.candidate(now, b.size.Slots)
		p.prompts.describeCache(now, b, req, &c)
		service := b.model.latency.serviceTime()
		switch {
		case c.Cached <= longest:
			continue
		case !req.Overtakes && b.mayQueue(now, req, c.ModelInFlight, &p.options):
		case req.HeldSince.IsZero(), held >= service:
			continue
		default:
			// The longer the request has waited, the higher the pod's load is made to look, so that another pod wins in the end.
			c.ModelInFlight += int(time.Duration(c.Parallel) * held / service)
			choice.awaited = append(choice.awaited, b)
		}
		choice.add(b, &c)
	}
}

// For discountCrowdedCaches, a pod is crowded if it has more than crowdedFactor times the requests per slot of the least
// loaded candidate, plus crowdedSlack requests.
const (
	crowdedFactor = 2
	crowdedSlack  = 4
)

// discountCrowdedCaches stops crediting a candidate with cached text if it has far more requests than the others (see
// crowdedFactor), and nothing else is known about the pod. Without first tokens, gauges or reported cache hits, the pod may
// have a long queue and no cache at all. The candidates from index withRoom on are full and were added only for their
// caches, so such a pod among them is removed.
func (choice *podChoice) discountCrowdedCaches(now time.Time, req *core.Query, withRoom int) {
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
		isOpaque := !b.cache.retention.HasHit() && !b.size.hasGauges(now)
		if isOpaque && float64(c.InFlight) > crowdedFactor*lowest*float64(c.ModelSlots)+crowdedSlack {
			c.Cached = 0
			if i >= withRoom {
				choice.remove(i)
			}
		}
	}
}

// CachedPrefix returns how much of req's prompt the model's pods in rotation are expected to have cached, for comparing this
// region with others. The result is zero if the caches of all the pods are off. Other regions probably run the same engine,
// so their caches then attract no requests either.
func (p *Pool) CachedPrefix(now time.Time, req core.Query) prefix.Outlook {
	p.mu.Lock()
	defer p.mu.Unlock()
	var out prefix.Outlook
	m := p.models.byName[req.Model]
	if m == nil || !slices.ContainsFunc(m.backends, (*backend).mayCache) {
		return out
	}
	out.Evicted = m.caches.retention.Evicted(now)
	out.BytesPerSecond = m.latency.readingRate()
	p.prompts.readHints(now, m, &req, &p.pods)
	var among []*backend
	if m.maySample(&req) {
		among = p.pods.hinted(m, &req, &p.prompts)
	} else {
		among = p.pods.allowed(m, req.Pods)
	}
	for _, b := range among {
		if b.open() == 0 || !b.fits(&req) {
			continue
		}
		match := p.prompts.match(now, b, &req.Request)
		out.Cached = max(out.Cached, b.expectCached(now, &req.Request, match))
		if match.Whole.Bytes > out.Longest.Whole.Bytes {
			out.Longest = match
		}
	}
	if sharedBytes, uses := p.prompts.sharedTexts.Find(now, &req.Request, out.Longest.Whole.Bytes); sharedBytes == out.Longest.Whole.Bytes {
		out.SharedUses = uses
	}
	return out
}

// Backlog returns the time that the least busy of the named model's pods needs to read the prompts that it has not read
// yet, less the time that its cache saves on a new prompt. cached is the number of bytes of that prompt that are in the
// cache. The result is 0 if the time is unknown.
func (p *Pool) Backlog(now time.Time, name core.ModelName, cached int) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models.byName[name]
	if m == nil || m.latency.prefillRate() == 0 {
		return 0
	}
	// The reading rate says little about prompts far above the usual size. Each prompt therefore counts for at most twice
	// the mean, so that a few huge prompts do not send other requests to another region.
	longest := 2 * int(m.latency.promptBytes.Value())
	least := 0
	for _, b := range m.backends {
		prompts := len(b.streams.starting) + b.peers.starting()
		switch bytes := min(b.backlog(now), prompts*longest) - cached; {
		case b.open() == 0:
		case bytes <= 0:
			return 0
		case least == 0 || bytes < least:
			least = bytes
		}
	}
	return time.Duration(float64(least) / m.latency.prefillRate() * float64(time.Second))
}
