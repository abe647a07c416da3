package proxy

import (
	"bytes"
	"io"
	"net/http"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/formats/rewrite"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
	"github.com/rhumb-lb/rhumb/regions/proxy/answer"
	"github.com/rhumb-lb/rhumb/regions/proxy/link"
)

// This file adds the tenant's cache_salt to a request. That is decided for each attempt, because a model's pods may differ in
// whether they accept the field.

// ownCacheHeader tells the region that spilled a request over that the pod keeps the tenant's prompts apart.
const ownCacheHeader = "Rhumb-Own-Cache"

// addSalt adds the tenant's salt to the request for a pod whose engine reads it on this route.
func (a *podAttempt) addSalt(traits *engine.Engine) {
	x := a.x
	if x.req.CacheSalt == "" || !traits.ReadsSalt(x.in.URL.Path) {
		return
	}
	if x.req.HasCacheSalt || a.sent.Length() == 0 { // a stored response is read without a body
		a.hasOwnCache = true
		return
	}
	if rejected, _ := x.proxy.rejecters.Get(a.saltSource()); a.begun.Sub(rejected) <= rejectionMemory {
		return
	}
	a.hasOwnCache = true
	a.salted = saltedPayload{Payload: a.sent, salt: x.req.CacheSalt}
	a.sent = &a.salted
}

// saltSource returns the key under which the pod is remembered to reject the salt. It includes the salt, so that a tenant
// who provokes a rejection does not turn off the others' salts.
func (a *podAttempt) saltSource() rejecter {
	return rejecter{Seat: regions.Seat{Pod: a.place.PodID(), Model: a.x.req.Model}, salt: a.x.req.CacheSalt, path: a.x.in.URL.Path}
}

// mayRejectSalt reports whether res may be the pod's rejection of the field that addSalt added, as from a release of the engine
// that lacks it. It may also be another error that quotes the request.
func (a *podAttempt) mayRejectSalt(res *http.Response) bool {
	if a.salted.Payload == nil || !isInvalidRequest(res) {
		return false
	}
	text, _ := peekError(res) // a part is enough
	return bytes.Contains(text, []byte(engine.SaltField))
}

// repeatWithoutSalt sends a rejected request to the same pod as the client wrote it.
func (a *podAttempt) repeatWithoutSalt(target link.Target, out *http.Request) (*http.Response, error) {
	a.sent = a.salted.Payload
	a.hasOwnCache = false
	a.first.Store(0)
	res, err := a.roundTrip(target, a.repeat(out))
	if err == nil && res.StatusCode == http.StatusOK {
		a.x.proxy.rejecters.Add(a.saltSource(), a.begun)
		a.x.proxy.saltRejected.Do(func() {
			a.x.proxy.log.Warn("a pod rejects cache_salt, so tenants share its prefix cache; upgrade its engine", "model", a.x.req.Model, "at", a.place.String())
		})
	}
	return res, err
}

// reportOwnCache tells the gateway whether the response that is about to be relayed came from the tenant's own cache.
func (x *exchange) reportOwnCache(res *http.Response) {
	a := x.current
	isOwn := a.hasOwnCache || a.kind == retry.Peer && a.res != nil && a.res.Header[ownCacheHeader] != nil
	x.account.HasOwnCache.Store(isOwn)
	delete(res.Header, ownCacheHeader)
}

// saltedPayload is a JSON body that gains a salt while it is sent.
type saltedPayload struct {
	answer.Payload
	salt string
}

func (p *saltedPayload) Length() int64 {
	return p.Payload.Length() + rewrite.MemberSize(engine.SaltField, p.salt)
}

func (p *saltedPayload) Open(onProgress func()) io.ReadCloser {
	return rewrite.WithFirstMember(p.Payload.Open(onProgress), engine.SaltField, p.salt)
}
