package pool

import (
	"cmp"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// On some pods, the running requests share one context, and all of them fail if they outgrow it. Such a pod is full when
// the next request's tokens do not fit, even if it has a free slot. An idle pod takes any request, because sizes are only
// estimates, and the engine refuses a request that is too long by itself.

const (
	// sizesHalfLife is how quickly the sizes of past requests lose their weight.
	sizesHalfLife = 5 * time.Minute

	// promptMargin allows for a prompt that has more tokens for its bytes than the recent ones.
	promptMargin = 1.05

	// assumedContext sizes the requests for a model whose context will be known only once they have made the pod load it.
	assumedContext = 32 << 10

	// minDensityBytes is the smallest prompt that shows how many tokens a byte makes. In a shorter one, the chat template
	// has too large a part.
	minDensityBytes = 1 << 10
)

// sharedContext is what the pool knows about the context of one backend.
type sharedContext struct {
	sharing    engine.Sharing
	held       int64     // the expected tokens of this agent's requests
	overtaking int64     // the part of held that belongs to requests which have passed a waiting one
	overflowed time.Time // when the pod last failed its requests because they had outgrown its context
}

// modelContexts is what the pool knows about the contexts of all of a model's pods.
type modelContexts struct {
	overflowed     bool    // a pod has shown that its context is shared, so the others are taken to be like it
	tokensPerByte  float64 // follows denser prompts at once, and others gradually; 0 without a sample
	output, tokens balance.Mean[int64]

	// The first request in the queue has found no room for its tokens. Later ones must leave it that room on one pod.
	awaited       *backend
	awaitedTokens int64
	awaitedAt     time.Time
}

// leaseContext is the part of a shared context that a lease holds.
type leaseContext struct {
	tokens, overtaking int64
	promptBytes        int
}

// contextLimit returns the tokens that all requests on b may have together, or 0 if there is no such limit.
func (b *backend) contextLimit(o *Options) int64 {
	if b.context.sharing == engine.NeverShared {
		return 0
	}
	if o.CacheTokens != nil {
		if stated := o.CacheTokens(b.model.name); stated > 0 {
			return stated
		}
	}
	isLikeOthers := b.model.contexts.overflowed && b.context.sharing != engine.SeenSeparate
	if b.context.sharing == engine.ProbablyShared || !b.context.overflowed.IsZero() || isLikeOthers {
		return b.offer.context
	}
	return 0
}

// expectedTokens returns how much of a shared context of the size limit req is expected to need on b.
func (b *backend) expectedTokens(req *core.Query, limit int64) int64 {
	switch {
	case req.Overflowed: // the estimate has failed, so assume the worst: a token has at least one byte
		return min(limit, int64(max(req.PromptBytes, req.BodyBytes))+min(limit, cmp.Or(req.MaxTokens, limit)))
	case req.NoText: // the inputs of a batch run in turn, and hold the context for one step
		return 0
	}
	c := &b.model.contexts
	prompt := meter.Estimate(req.PromptBytes)
	if c.tokensPerByte > 0 {
		prompt = int64(float64(req.PromptBytes) * c.tokensPerByte * promptMargin)
	}
	// Clients often set a limit on the output that they never reach, so the recent outputs count instead of a higher limit.
	share := limit / int64(max(1, b.size.Slots))
	output := max(cmp.Or(2*c.output.Value(), share/2), share/4)
	if req.MaxTokens > 0 {
		output = min(output, req.MaxTokens)
	}
	return min(limit, prompt+output)
}

// hasContextFor reports whether req fits in b's context, beside the requests that the pod holds.
func (b *backend) hasContextFor(now time.Time, req *core.Query, o *Options) bool {
	limit := b.contextLimit(o)
	if limit == 0 {
		return true
	}
	c := &b.model.contexts
	tokens := b.expectedTokens(req, limit)
	if c.isOvertaken(now, b, req) && b.context.overtaking+tokens+c.awaitedTokens > limit {
		return false
	}
	foreign := int64(max(0, b.load(now)-b.requests.inFlight)) // of other agents and clients, whose sizes are unknown
	return b.context.held+foreign*cmp.Or(c.tokens.Value(), tokens)+tokens <= limit
}

// isOvertaken reports whether req would pass a request that waits for room in b's context.
func (c *modelContexts) isOvertaken(now time.Time, b *backend, req *core.Query) bool {
	return req.Overtakes && c.awaited == b && now.Sub(c.awaitedAt) < freshFor
}

// awaitContext records that req has found the pods in choice.full without room. If it is first in the queue, it gets
// a claim on the emptiest shared context, so that a stream of small requests cannot keep it waiting.
func (choice *podChoice) awaitContext(now time.Time, m *model, req *core.Query, o *Options) {
	if req.Overtakes {
		return
	}
	c := &m.contexts
	c.awaited = nil
	for _, b := range choice.full {
		if limit := b.contextLimit(o); limit > 0 && (c.awaited == nil || b.context.held < c.awaited.context.held) {
			c.awaited, c.awaitedTokens, c.awaitedAt = b, b.expectedTokens(req, limit), now
		}
	}
}

// holdContext counts req in the context of the lease's pod.
func (l *Lease) holdContext(now time.Time, req *core.Query) {
	b := l.backend
	if b.context.sharing == engine.NeverShared {
		return
	}
	l.context.promptBytes = req.PromptBytes
	l.context.tokens = b.expectedTokens(req, cmp.Or(b.contextLimit(&l.pool.options), b.offer.context, assumedContext))
	if c := &b.model.contexts; c.isOvertaken(now, b, req) {
		l.context.overtaking = l.context.tokens
	} else if !req.Overtakes {
		c.awaited = nil
	}
	b.context.held += l.context.tokens
	b.context.overtaking += l.context.overtaking
}

// releaseContext frees the lease's part of its pod's context, and learns from the sizes in out.
func (l *Lease) releaseContext(now time.Time, out *core.Outcome) {
	b := l.backend
	b.context.held -= l.context.tokens
	b.context.overtaking -= l.context.overtaking
	if b.context.sharing == engine.NeverShared || out.End != core.EndServed || l.context.tokens == 0 || out.PromptTokens == 0 || out.Resumed {
		return
	}
	c := &b.model.contexts
	c.output.Add(now, int64(out.OutputTokens), sizesHalfLife)
	c.tokens.Add(now, int64(out.PromptTokens+out.OutputTokens), sizesHalfLife)
	if bytes := l.context.promptBytes; bytes >= minDensityBytes {
		sample := min(1, float64(out.PromptTokens)/float64(bytes))
		c.tokensPerByte = max(sample, c.tokensPerByte+(sample-c.tokensPerByte)/4)
	}
}

// RecordOverflow records that the pod has failed the lease's request because its context was full. It reports whether
// other requests had a part in that, so that the request may succeed with more room. Call it before [Lease.Done].
func (l *Lease) RecordOverflow(now time.Time) (hadCompany bool) {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	b := l.backend
	hadCompany = b.load(now) > 1 || l.arrival.inFlight > 0 || b.requests.claimed > l.arrival.order || b.context.overflowed.After(l.arrival.at)
	if hadCompany {
		b.context.overflowed = now
		b.model.contexts.overflowed = true
	}
	return hadCompany
}
