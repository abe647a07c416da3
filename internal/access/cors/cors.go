// Package cors lets web pages of configured origins call the gateway and the redirector, following
// the CORS protocol of the Fetch standard. Cookies are never allowed, so a page needs its own API key
// or token.
package cors

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

const (
	// exposed lists the response headers that a page may read. The wildcard covers all others in
	// browsers that support it.
	exposed = "X-Request-Id, Retry-After, X-Should-Retry, WWW-Authenticate, " +
		"X-Ratelimit-Limit-Requests, X-Ratelimit-Remaining-Requests, X-Ratelimit-Reset-Requests, " +
		"X-Ratelimit-Limit-Tokens, X-Ratelimit-Remaining-Tokens, X-Ratelimit-Reset-Tokens, " +
		"Rhumb-Model, Rhumb-Region, Rhumb-Reason, Rhumb-Geography, Rhumb-Only, Rhumb-Provider, *"

	// maxAge is how many seconds a browser may cache the response to a preflight request.
	maxAge = "600"

	// opaque is the Origin that a browser sends after a redirect to another origin, and from
	// sandboxed frames and local files.
	opaque = "null"

	// param is the query parameter in which the redirector passes on a page's origin.
	param = "rhumb_origin"
)

// Origins lists the allowed origins. An entry is an origin such as https://app.example.com, a pattern
// such as https://*.example.com, "null" or "*". With an empty list, a gateway allows local pages and desktop
// applications, and a redirector allows none.
type Origins []string

// Check returns an error of the form "problem; remedy" if entry cannot be one of [Origins].
func Check(entry string) error {
	if entry == "*" || entry == opaque {
		return nil
	}
	plain := strings.Replace(entry, "://*.", "://any.", 1)
	u, err := url.Parse(plain)
	if err != nil || u.Hostname() == "" || plain != u.Scheme+"://"+u.Host || strings.ContainsFunc(plain, notInOrigin) {
		return fmt.Errorf("%q is not an origin; write a scheme and a host in lower case, without a path, like https://app.example.com or https://*.example.com", entry)
	}
	if u.Scheme == "https" && u.Port() == "443" || u.Scheme == "http" && u.Port() == "80" {
		return fmt.Errorf("%q never matches, because browsers omit the default port; remove :%s", entry, u.Port())
	}
	return nil
}

func notInOrigin(r rune) bool {
	return (r < 'a' || r > 'z') && (r < '0' || r > '9') && !strings.ContainsRune("+-._:/[]", r)
}

// Allows reports whether a page of the given origin may read responses.
func (o Origins) Allows(origin string) bool {
	return origin != "" && slices.ContainsFunc(o, func(entry string) bool {
		before, after, pattern := strings.Cut(entry, "*")
		if !pattern || entry == "*" {
			return pattern || entry == origin
		}
		return len(origin) >= len(entry) && strings.HasPrefix(origin, before) && strings.HasSuffix(origin, after) &&
			!strings.ContainsFunc(origin, notInOrigin) && !strings.ContainsAny(origin[len(before):len(origin)-len(after)], ":/")
	})
}

// AddOrigin returns uri with the origin of r as a query parameter, if that origin is allowed. The
// redirector calls it because a browser that follows the redirect hides the origin from the gateway.
func (o Origins) AddOrigin(uri string, r *http.Request) string {
	origin := r.Header.Get("Origin")
	if !o.Allows(origin) {
		return uri
	}
	separator := "?"
	if strings.Contains(uri, "?") {
		separator = "&"
	}
	return uri + separator + param + "=" + url.QueryEscape(origin)
}

// Redirected reports whether r hides its origin but names an allowed one in the parameter that
// [Origins.AddOrigin] adds. Any page can forge that parameter, so a caller may rely on it only if the
// request also needs a credential.
func (o Origins) Redirected(r *http.Request) bool {
	return r.Header.Get("Origin") == opaque && o.Allows(r.URL.Query().Get(param))
}

// IsPreflight reports whether r asks for permission to send another request.
func IsPreflight(r *http.Request) bool {
	return r.Method == http.MethodOptions && r.Header.Get("Origin") != "" && r.Header.Get("Access-Control-Request-Method") != ""
}

// RefusedText is the error message for a preflight request from an origin that is not allowed.
const RefusedText = "this origin is not allowed; the operator can add it to cors_origins"

// SetHeaders sets the CORS headers of the response to r. It first removes any that an inference
// server has set, since most of those servers allow every origin.
func SetHeaders(h http.Header, r *http.Request, allowed bool) {
	maps.DeleteFunc(h, func(name string, _ []string) bool { return strings.HasPrefix(name, "Access-Control-") })
	h.Add("Vary", "Origin")
	if !allowed {
		return
	}
	h.Set("Access-Control-Allow-Origin", r.Header.Get("Origin"))
	if !IsPreflight(r) {
		h.Set("Access-Control-Expose-Headers", exposed)
		return
	}
	h.Set("Access-Control-Allow-Methods", "GET, POST, DELETE")
	h.Set("Access-Control-Max-Age", maxAge)
	// SDKs send headers of their own that change between releases, so all requested ones are allowed.
	if names := r.Header.Values("Access-Control-Request-Headers"); len(names) > 0 {
		h.Set("Access-Control-Allow-Headers", strings.Join(names, ", "))
		h.Add("Vary", "Access-Control-Request-Headers")
	}
}
