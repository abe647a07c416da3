package localname

import (
	"net/http"
	"slices"
	"strings"
)

// proxyHeaders are added by proxies and tunnels, besides those that begin with X-Forwarded-.
var proxyHeaders = []string{"Forwarded", "Via", "X-Real-Ip", "X-Client-Ip", "True-Client-Ip", "Cf-Connecting-Ip", "X-Envoy-External-Address"}

// IsProxied reports whether a request shows that a proxy has passed it on, so that its address is not its client's. The
// headers' values do not count, because the client may have chosen them. By default, NGINX adds no header, but speaks HTTP/1.0.
func IsProxied(r *http.Request) bool {
	for name := range r.Header {
		if strings.HasPrefix(name, "X-Forwarded-") || slices.Contains(proxyHeaders, name) {
			return true
		}
	}
	return !r.ProtoAtLeast(1, 1)
}
