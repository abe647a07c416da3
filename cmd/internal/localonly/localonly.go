// Package localonly keeps web pages from using a gateway on the browser's own machine. A page can post to a loopback
// port without a preflight request, and can read the responses by making its own host name resolve to that address.
package localonly

import (
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/regions/cors"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/shape"
)

// AnyHost stands for all names in [Rule.Hosts].
const AnyHost = "*"

// Rule lists what is accepted besides local names and local applications.
type Rule struct {
	Hosts   []string
	Origins cors.Origins
}

// Guard returns a handler that refuses the requests from this machine that break the current rule, if there is one.
func Guard(next http.Handler, current func() *Rule) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		problem := current().check(r)
		if problem == "" {
			next.ServeHTTP(w, r)
			return
		}
		w.Header().Set(proxy.ReasonHeader, "cross-site")
		shape.Error{Status: http.StatusForbidden, Text: problem, Code: "cross_site"}.WriteFor(w, shape.FrontendOf(r), r)
	})
}

// check returns why a request is refused, or "".
func (rule *Rule) check(r *http.Request) string {
	switch {
	case rule == nil, !IsLoopback(r.RemoteAddr):
		return ""
	case !rule.allowsHost(hostName(r.Host)):
		return "the Host header is not a name of this machine; use localhost, or start Rhumb with --allow-host NAME"
	case !rule.allowsPage(r):
		return "pages of other sites may not use this gateway; to allow one, start Rhumb with --allow-origin ORIGIN"
	default:
		return ""
	}
}

// allowsHost accepts the names that no public name server controls, which include those of containers and their host.
func (rule *Rule) allowsHost(name string) bool {
	if _, err := netip.ParseAddr(name); err == nil {
		return true
	}
	dot := strings.LastIndexByte(name, '.')
	if dot < 0 || slices.Contains([]string{".localhost", ".localdomain", ".local", ".internal"}, name[dot:]) {
		return true
	}
	return slices.ContainsFunc(rule.Hosts, func(host string) bool { return host == AnyHost || hostName(host) == name })
}

// allowsPage accepts requests that come from no page, from a local or listed one, or from the gateway's own site.
func (rule *Rule) allowsPage(r *http.Request) bool {
	origin := r.Header.Get("Origin")
	if origin == "" {
		return true // browsers omit it only from GET and HEAD requests whose response another site cannot read
	}
	if rule.Origins.Allows(origin) || r.Header.Get("Sec-Fetch-Site") == "same-origin" {
		return true
	}
	switch scheme, host, ok := strings.Cut(origin, "://"); {
	case !ok: // "null", which any page can send from a sandboxed frame
		return false
	case scheme == "http", scheme == "https":
		return host == r.Host || IsLoopback(host)
	default: // a desktop application or a browser extension
		return true
	}
}

// IsLoopback reports whether a host, which may have a port, always means this machine.
func IsLoopback(host string) bool {
	name := hostName(host)
	addr, _ := netip.ParseAddr(name)
	return addr.IsLoopback() || name == "localhost" || strings.HasSuffix(name, ".localhost")
}

// hostName returns a host in lower case, without its port and final dot.
func hostName(host string) string {
	return strings.ToLower(strings.TrimSuffix((&url.URL{Host: host}).Hostname(), "."))
}
