package gateway

import (
	"net/http"
	"net/netip"

	"github.com/rhumb-lb/rhumb/regions"
)

// clientOf returns the client's address. It removes X-Forwarded-Proto and X-Forwarded-Host
// unless they come from a trusted proxy, and an invalid X-Forwarded-Proto in any case.
func clientOf(r *http.Request, trusted regions.TrustedProxies) netip.Addr {
	if !trusted.Has(regions.ParseHop(r.RemoteAddr)) {
		r.Header.Del("X-Forwarded-Proto")
		r.Header.Del("X-Forwarded-Host")
	} else if p := r.Header.Values("X-Forwarded-Proto"); len(p) != 1 || p[0] != "http" && p[0] != "https" {
		r.Header.Del("X-Forwarded-Proto")
	}
	return trusted.Client(r.RemoteAddr, r.Header.Values("X-Forwarded-For"))
}
