package proxy

import (
	"net/http"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/transport/heads"
	"github.com/rhumb-lb/rhumb/regions/caches/cachedtokens"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
)

// An engine may count its cache hits without reporting them in responses. The record then gets the pool's estimate, which no
// client sees. The record of a request to a cache that tenants share gets at most what its own tenant has sent.

// cachedHeader asks a peer region for its [cachedtokens.Quote], and carries that quote in the response. Only the peer knows its
// pod's cache, but this region bills the request.
const cachedHeader = "Rhumb-Cached"

// shareQuote adds the attempt's quote to the response for a region that has asked for it.
func (a *attempt) shareQuote(h http.Header) {
	if !a.x.isSpilledIn() || a.x.in.Header[cachedHeader] == nil {
		return
	}
	q := a.metering.quote
	if q == (cachedtokens.Quote{}) && a.x.req.CacheSalt != "" && !a.hasOwnHits(false) {
		q = a.metering.own // that region will not get the engine's count
	}
	if q != (cachedtokens.Quote{}) {
		h.Set(cachedHeader, q.String())
	}
}

// takeQuote removes what a peer says about its cache from its response.
func (a *attempt) takeQuote(h http.Header) {
	if text := heads.Get(h, cachedHeader); text != "" {
		a.metering.quote = cachedtokens.Parse(text)
	}
	a.metering.isFiltered = h[ownCacheHeader] != nil
	delete(h, cachedHeader)
	delete(h, ownCacheHeader)
}

// quoteOwnTokens looks up and records the prompt of a request to a hosted provider, whose cache all tenants share.
func (a *providerAttempt) quoteOwnTokens() {
	req := a.x.req
	if req.CacheSalt == "" {
		return
	}
	req.Prefix = req.Blocks
	index, holder := &a.x.proxy.local.Prefixes, "provider "+string(a.region)
	a.metering.own = cachedtokens.Own(cachedtokens.Prompt{Bytes: req.PromptBytes, Blocks: len(req.Blocks), Match: index.Find(a.begun, holder, &req.Request)})
	index.Add(a.begun, holder, &req.Request)
}

// WithOwnHits implements [meter.Cache]. A peer has dealt with the hits of its own pods.
func (x *exchange) WithOwnHits(t usage.Tokens) usage.Tokens {
	a := x.current
	if t.Cached == 0 || x.req.CacheSalt == "" || a.kind == retry.Peer || x.HasOwnHits(true) {
		return t
	}
	t.Cached = min(t.Cached, a.metering.own.Tokens(t.Input))
	t.CachedEstimated = t.Cached > 0 // also if the count stands, or the mark would tell of a longer hit
	return t
}

// withCachedEstimate adds an estimate of the cached tokens to t, unless the engine has reported some.
func (x *exchange) withCachedEstimate(t usage.Tokens) usage.Tokens {
	x.account.PodCached = t.Cached
	t.NoneCached = false
	if t.Cached > 0 {
		return x.WithOwnHits(t)
	}
	a := x.current
	quote := a.metering.quote
	lacksInput := t.Estimated && x.reportedTokens().Input == 0
	if x.account.Outcome != usage.Served || a.resuming || lacksInput { // the pool gets no counts of such a request
		quote = quote.WithoutCredit()
	}
	t.Cached = quote.Tokens(t.Input)
	t.CachedEstimated = t.Cached > 0
	return t
}
