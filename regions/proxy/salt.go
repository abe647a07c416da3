package proxy

import (
	"bytes"
	"io"
	"net/http"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/rewrite"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/proxy/answer"
	"github.com/rhumb-lb/rhumb/regions/proxy/link"
)

// This file adds the tenant's cache_salt to a request. That is decided for each attempt, because a model's pods may differ in
// whether they accept the field.

// salting is the way in which a pod gets the tenant's salt.
type salting uint8

const (
	notSalted      salting = iota
	saltedByClient         // the gateway has replaced the client's salt, or the request reads a stored response
	saltedInBody
	saltedInHeader
)

// sessionPrefixSize is how much of the salt precedes the value of a header that names a session.
const sessionPrefixSize = 16

// addSalt adds the tenant's salt to the request for a pod whose engine accepts it on this route.
func (a *podAttempt) addSalt(traits *engine.Engine) {
	x := a.x
	if x.req.CacheSalt == "" || !traits.AcceptsSalt(x.in.URL.Path) {
		return
	}
	a.saltHeader = traits.SaltHeader
	a.saltChecks = a.place.Pod.SaltChecks()
	if x.req.HasCacheSalt && a.saltHeader == "" || a.sent.Length() == 0 {
		a.salting = saltedByClient
		return
	}
	if rejected, _ := x.proxy.rejecters.Get(a.saltSource()); a.begun.Sub(rejected) <= rejectionMemory {
		return
	}
	if a.saltHeader != "" {
		a.salting = saltedInHeader
		return
	}
	a.salting = saltedInBody
	a.salted = saltedPayload{Payload: a.sent, salt: x.req.CacheSalt}
	a.sent = &a.salted
}

// saltHeaders adds the salt to the request's headers if it belongs there, and makes the sessions that they name the tenant's own.
func (a *podAttempt) saltHeaders(h http.Header) {
	salt := a.x.req.CacheSalt
	if salt == "" {
		return
	}
	for name, values := range h {
		if engine.NamesSession(name) && len(values) > 0 && values[0] != "" {
			h[name] = []string{salt[:min(len(salt), sessionPrefixSize)] + "-" + values[0]}
		} else if engine.NamesSession(name) {
			delete(h, name)
		}
	}
	if a.salting == saltedInHeader {
		h[a.saltHeader] = []string{salt}
	}
}

// saltSource returns the key under which the pod is remembered to reject the salt. It includes the salt, so that a tenant
// who provokes a rejection does not turn off the others' salts.
func (a *podAttempt) saltSource() rejecter {
	return rejecter{BackendID: core.BackendID{Pod: a.place.PodID(), Model: a.x.req.Model}, salt: a.x.req.CacheSalt, path: a.x.in.URL.Path}
}

// mayRejectSalt reports whether res may be the pod's rejection of the salt that addSalt added, as from a release of the engine
// that lacks it. It may also be another error that quotes the request.
func (a *podAttempt) mayRejectSalt(res *http.Response) bool {
	if a.salting != saltedInBody && a.salting != saltedInHeader || !isInvalidRequest(res) {
		return false
	}
	text, _ := peekError(res) // a part is enough
	return bytes.Contains(text, []byte(engine.SaltField))
}

// repeatWithoutSalt sends a rejected request to the same pod as the client wrote it.
func (a *podAttempt) repeatWithoutSalt(target link.Target, out *http.Request) (*http.Response, error) {
	if a.salting == saltedInBody {
		a.sent = a.salted.Payload
	} else {
		out.Header = out.Header.Clone() // the transport may still be reading the original
		delete(out.Header, a.saltHeader)
	}
	a.salting = notSalted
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
