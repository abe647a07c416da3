package gateway

import (
	"fmt"
	"net/http"

	"github.com/rhumb-lb/rhumb/internal/access/cors"
	"github.com/rhumb-lb/rhumb/internal/net/localname"
	"github.com/rhumb-lb/rhumb/internal/transport/heads"
)

// routePreflight is the route name of CORS preflight requests.
const routePreflight = "preflight"

// allowOrigin makes the response carry CORS headers, and reports whether the request's origin may read it.
func (policy *accessPolicy) allowOrigin(inbound *requestState, r *http.Request) (allowed bool) {
	origin := heads.Get(r.Header, "Origin")
	if len(policy.origins) == 0 && !localname.IsOrigin(origin) {
		return false
	}
	wasRedirected := policy.keys != nil && policy.origins.Redirected(r)
	allowed = len(policy.origins) == 0 || policy.origins.Allows(origin) || wasRedirected
	if allowed {
		r = &http.Request{Method: r.Method, Header: r.Header.Clone()} // keeps what hideOrigin removes
	}
	inbound.ResponseWriter = &corsWriter{ResponseWriter: inbound.ResponseWriter, request: r, allowed: allowed}
	return allowed
}

// hideOrigin keeps an engine from refusing a page that the gateway has accepted, by its origin or its key. Any page can
// send a request with neither, so the engine's own check still applies to those.
func (inbound *requestState) hideOrigin(r *http.Request, allowed bool) {
	if hasCredential := inbound.tokens != [2]string{}; allowed || hasCredential {
		delete(r.Header, "Origin")
	}
}

// preflight answers a CORS preflight request. Browsers send it without credentials, and it must not
// use up a redirect ticket in its URL, so it is answered before authentication.
func preflight(inbound *requestState, r *http.Request, allowed bool) error {
	inbound.route = route{name: routePreflight}
	if !allowed {
		text := fmt.Sprintf("%q: %s, or give it to rhumb serve as --allow-origin", clip(r.Header.Get("Origin")), cors.RefusedText)
		return &refusal{status: http.StatusForbidden, reason: "cross-site", text: text}
	}
	inbound.WriteHeader(http.StatusNoContent)
	return nil
}

// corsWriter sets the CORS headers just before a response starts, so that they replace the pod's.
type corsWriter struct {
	http.ResponseWriter
	request          *http.Request
	allowed, started bool
}

func (w *corsWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *corsWriter) WriteHeader(status int) {
	if !w.started && status >= http.StatusOK {
		w.started = true
		cors.SetHeaders(w.Header(), w.request, w.allowed)
	}
	w.ResponseWriter.WriteHeader(status)
}

func (w *corsWriter) Write(p []byte) (int, error) {
	if !w.started {
		w.WriteHeader(http.StatusOK)
	}
	return w.ResponseWriter.Write(p)
}
