// Package localonly keeps web pages from using a gateway on the browser's own machine. A page can post to a loopback
// port without a preflight request, and can read the responses by making its own host name resolve to that address.
// It also tells local clients from those that a proxy on this machine passes on.
package localonly

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"golang.org/x/time/rate"

	"github.com/rhumb-lb/rhumb/internal/access/cors"
	"github.com/rhumb-lb/rhumb/internal/formats/shape"
	"github.com/rhumb-lb/rhumb/internal/net/localname"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

// AnyHost stands for all names in [Rule.Hosts].
const AnyHost = "*"

// Rule lists what is accepted besides local names and local applications.
type Rule struct {
	Hosts   []string
	Origins cors.Origins
	// HostRemedy tells the operator how to serve another name.
	HostRemedy string
}

// IsDirect reports whether a request has come from this machine, and not through a proxy.
func IsDirect(r *http.Request) bool {
	return localname.IsLoopback(r.RemoteAddr) && !localname.IsProxied(r)
}

// IsLocal reports whether a request is direct, and for a name of this machine.
func IsLocal(r *http.Request) bool { return IsDirect(r) && isPrivate(localname.Bare(r.Host)) }

// Guard returns a handler that refuses the requests from this machine that break the current rule, if there is one.
// It logs the first ten refusals, and then one a second.
func Guard(next http.Handler, current func() *Rule, log *slog.Logger) http.Handler {
	logging := rate.Sometimes{First: 10, Interval: time.Second}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		problem := current().check(r)
		if problem == "" {
			next.ServeHTTP(w, r)
			return
		}
		logging.Do(func() { log.Warn("refused a request", "error", problem) })
		w.Header().Set(proxy.ReasonHeader, "cross-site")
		shape.Error{Status: http.StatusForbidden, Text: problem, Code: "cross_site"}.WriteFor(w, shape.FrontendOf(r), r)
	})
}

// check returns why a request is refused, or "".
func (rule *Rule) check(r *http.Request) string {
	switch {
	case rule == nil, !localname.IsLoopback(r.RemoteAddr):
		return ""
	case !rule.allowsHost(localname.Bare(r.Host)):
		return fmt.Sprintf("the host %.255q is not a name of this machine; use localhost, or %s", r.Host, rule.HostRemedy)
	case !rule.allowsPage(r):
		return fmt.Sprintf("pages of %.255q may not use this gateway; to allow them, start Rhumb with --allow-origin ORIGIN", r.Header.Get("Origin"))
	default:
		return ""
	}
}

// isPrivate reports whether no public name server controls a name, which is so for those of containers and their host.
func isPrivate(name string) bool {
	if _, err := netip.ParseAddr(name); err == nil {
		return true
	}
	dot := strings.LastIndexByte(name, '.')
	return dot < 0 || slices.Contains([]string{".localhost", ".localdomain", ".local", ".internal"}, name[dot:])
}

func (rule *Rule) allowsHost(name string) bool {
	return isPrivate(name) || slices.ContainsFunc(rule.Hosts, func(host string) bool { return host == AnyHost || localname.Bare(host) == name })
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
		return host == r.Host || localname.IsLoopback(host)
	default: // a desktop application or a browser extension
		return true
	}
}
