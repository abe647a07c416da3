package gateway

import (
	"net/http"
	"net/netip"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// clientOf returns the client's address, and whether the client is connected directly. It removes
// X-Forwarded-Proto and X-Forwarded-Host unless they come from a trusted proxy, and an invalid
// X-Forwarded-Proto in any case.
func clientOf(r *http.Request, trusted core.TrustedProxies) (addr netip.Addr, direct bool) {
	if remote := core.ParseHop(r.RemoteAddr); !trusted.Has(remote) {
		delete(r.Header, "X-Forwarded-Proto")
		delete(r.Header, "X-Forwarded-Host")
		return remote, true
	}
	if p := r.Header["X-Forwarded-Proto"]; len(p) != 1 || p[0] != "http" && p[0] != "https" {
		delete(r.Header, "X-Forwarded-Proto")
	}
	return trusted.Client(r.RemoteAddr, r.Header["X-Forwarded-For"]), false
}
