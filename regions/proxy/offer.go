package proxy

import (
	"cmp"
	"net/http"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/resumeoffer"
)

// A stream from another region can be resumed because that region says what generates it; see package resumeoffer.

// fingerprint identifies the weights that serve the attempt. It is zero if they are not known.
func (a *attempt) fingerprint() core.Fingerprint {
	if o := a.offer.Load(); o != nil {
		return o.Weights
	}
	return a.place.Fingerprint()
}

// needsOffer reports whether this proxy or its caller may continue the response elsewhere.
func (x *exchange) needsOffer() bool { return x.stream != nil || x.wantsOffer() }

// askFleetForOffer asks a region of the Fleet for its offer, and names the weights that a continuation needs.
func (x *exchange) askFleetForOffer(h http.Header) {
	if x.req.Fingerprint == (core.Fingerprint{}) {
		h.Set(resumeoffer.Header, resumeoffer.Ask)
		return
	}
	h.Set(resumeoffer.Header, x.continued.String())
}

// takeOffer records and removes the offer in another region's response.
func (a *remoteAttempt) takeOffer(h http.Header) {
	if o := resumeoffer.Parse(h.Get(resumeoffer.Header)); o != (resumeoffer.Offer{}) {
		a.offer.Store(&o)
	}
	h.Del(resumeoffer.Header)
}

// wantsOffer reports whether the caller may continue the response elsewhere.
func (x *exchange) wantsOffer() bool { return x.req.Streams && x.in.Header[resumeoffer.Header] != nil }

// makeOffer describes the attempt in the response's headers, if the caller has asked for that.
func (x *exchange) makeOffer(a *attempt, h http.Header) {
	weights := a.fingerprint()
	if !x.wantsOffer() || x.route.NoResume || weights == (core.Fingerprint{}) {
		return
	}
	o := resumeoffer.Offer{Weights: weights, Model: cmp.Or(x.req.Adapter, x.req.Model), Version: x.req.Version}
	o.Engine, _ = a.handler.engineName()
	if x.stream != nil && x.stream.openai != nil {
		o.PromptTokens = int(x.stream.openai.Usage().Input)
		o.Measures = true
		o.Measured = x.stream.openai.Measurement()
	}
	h.Set(resumeoffer.Header, o.String())
	x.offered = weights
}

// requireOfferedWeights restricts further attempts to the weights that the caller was told. The restriction matters after a keep-alive has
// sent the headers early, and for the later requests of a gRPC stream.
func (x *exchange) requireOfferedWeights() { x.req.Fingerprint = cmp.Or(x.req.Fingerprint, x.offered) }
