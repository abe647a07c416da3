package gateway

import (
	"net/http"

	"github.com/rhumb-lb/rhumb/regions/cors"
)

// routePreflight is the route name of CORS preflight requests.
const routePreflight = "preflight"

// allowOrigin makes the response carry CORS headers, if any origins are configured.
func (d *accessPolicy) allowOrigin(v *requestState, r *http.Request) (allowed bool) {
	if len(d.origins) == 0 {
		return false
	}
	allowed = d.origins.Allows(r.Header.Get("Origin")) || d.keys != nil && d.origins.Redirected(r)
	v.ResponseWriter = &corsWriter{ResponseWriter: v.ResponseWriter, request: r, allowed: allowed}
	return allowed
}

// preflight answers a CORS preflight request. Browsers send it without credentials, and it must not
// use up a redirect ticket in its URL, so it is answered before authentication.
func preflight(v *requestState, allowed bool) error {
	v.route = route{name: routePreflight}
	if !allowed {
		return &refusal{status: http.StatusForbidden, text: cors.RefusedText}
	}
	v.WriteHeader(http.StatusNoContent)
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
