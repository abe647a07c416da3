package proxy

import (
	"net/http"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/regions/caches/cachedtokens"
	"github.com/rhumb-lb/rhumb/regions/transport/heads"
)

// An engine may count its cache hits without reporting them in responses. The record then gets the pool's estimate, which no
// client sees.

// cachedHeader asks a peer region for its [cachedtokens.Quote], and carries that quote in the response. Only the peer knows its
// pod's cache, but this region bills the request.
const cachedHeader = "Rhumb-Cached"

// shareQuote adds the attempt's quote to the response for a region that has asked for it.
func (a *attempt) shareQuote(h http.Header) {
	if q := a.metering.quote; q != (cachedtokens.Quote{}) && a.x.isSpilledIn() && a.x.in.Header[cachedHeader] != nil {
		h.Set(cachedHeader, q.String())
	}
}

// takeQuote removes a peer's quote from its response.
func (a *attempt) takeQuote(h http.Header) {
	if text := heads.Get(h, cachedHeader); text != "" {
		a.metering.quote = cachedtokens.Parse(text)
	}
	delete(h, cachedHeader)
}

// withCachedEstimate adds an estimate of the cached tokens to t, unless the engine has reported some.
func (x *exchange) withCachedEstimate(t usage.Tokens) usage.Tokens {
	if t.Cached > 0 {
		return t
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
