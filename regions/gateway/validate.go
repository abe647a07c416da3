package gateway

import (
	"net/http"
	"net/url"
	"path"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/rhumb-lb/rhumb/internal/transport/guard"
)

// maxHeaders is how many header fields a request may have. Browsers and SDKs
// send 10 to 30, and each proxy on the way adds some. NGINX allows as many.
const maxHeaders = 1000

// These timeouts apply to responses that the gateway generates. Such responses
// are small, but net/http first drains up to 256 KiB of an unread body. The
// proxy sets its own deadlines.
const (
	localWriteTimeout = time.Minute
	localReadTimeout  = 10 * time.Second
)

// healthPrefix is the prefix of the health check paths, which need no key.
const healthPrefix = "/v2/health/"

// healthPath is the health check of vLLM and most other OpenAI-compatible servers.
const healthPath = "/health"

// statusPath receives directors' status probes. To other clients it looks like an unknown path.
const statusPath = "/rhumb/status"

// isHealthCheck reports whether a request is served even under memory pressure. It reports true for
// health checks and status probes, because failing them would restart the agent or divert the
// region's traffic.
func isHealthCheck(method, uri string) bool {
	if uri == "/" { // a POST there asks for embeddings
		return method == http.MethodGet || method == http.MethodHead
	}
	return uri == healthPath || strings.HasPrefix(uri, healthPrefix) || strings.HasPrefix(uri, regionHealthPath) ||
		strings.HasPrefix(uri, statusPath+"?")
}

// overloaded returns the 503 for memory pressure. It closes the connection so that a retry can
// reach another agent. The delay is short because request bodies hold memory only for seconds.
func overloaded() error {
	return &refusal{status: http.StatusServiceUnavailable, text: "the gateway is out of memory, try again", closeConn: true, retry: 1}
}

// setDeadlines sets the request's deadlines, and closes the connection afterwards if its framing may
// be ambiguous. net/http silently prefers Transfer-Encoding to Content-Length, and ignores it
// over HTTP/1.0. Bytes that another parser would treat as body must not become the next request
// (RFC 9112 section 6.1).
func setDeadlines(inbound *requestState, r *http.Request) {
	now := time.Now()
	_ = inbound.deadlines.SetWriteDeadline(now.Add(localWriteTimeout))
	if r.ContentLength != 0 {
		_ = inbound.deadlines.SetReadDeadline(now.Add(localReadTimeout))
	}
	if r.ProtoMajor == 1 && (len(r.TransferEncoding) > 0 || r.ProtoMinor == 0) {
		inbound.Header().Set("Connection", "close")
	}
}

// validate checks a request's syntax and returns its decoded path. Under memory pressure it rejects
// all but health checks and status probes.
func validate(r *http.Request) (string, error) {
	if guard.Full(r.Context()) && !isHealthCheck(r.Method, r.RequestURI) {
		return "", overloaded()
	}
	fields := 1 // Host, which net/http removes from the map
	for _, v := range r.Header {
		fields += len(v)
	}
	if fields > maxHeaders {
		return "", &refusal{status: http.StatusRequestHeaderFieldsTooLarge, text: "too many header fields; the limit is 1,000", closeConn: true}
	}
	// Reject a target in absolute form (http://host/path), which is meant for forward proxies.
	// net/http discards the Host header of such a request, so a mismatch between the two host names
	// could not be detected.
	if !strings.HasPrefix(r.RequestURI, "/") {
		return "", badRequest("the request target must be a path that starts with /")
	}
	// Over HTTP/2, a Host header may replace :authority, as from HAProxy, but not contradict it (RFC 9113 section 8.3.1).
	if hosts, ok := r.Header["Host"]; ok {
		if len(hosts) != 1 || !strings.EqualFold(hosts[0], r.Host) {
			return "", badRequest("an HTTP/2 request may have one Host header, which must agree with :authority")
		}
		delete(r.Header, "Host")
	}
	raw, _, _ := strings.Cut(r.RequestURI, "?")
	p, ok := normalize(raw)
	if name, isModel := strings.CutPrefix(raw, modelsPrefix); !ok && isModel && r.Method == http.MethodGet {
		// SDKs encode the slash in a name like org/model.
		p, ok = normalize(modelsPrefix + strings.NewReplacer("%2F", "/", "%2f", "/").Replace(name))
		found, _, _ := find(p)
		ok = ok && found.name == routeList // safe, because this route never reaches a pod
	}
	if !ok {
		return "", badRequest("the request path must be canonical: no empty or dot segments, encoded slashes, semicolons, backslashes or control characters")
	}
	return p, nil
}

// normalize decodes a raw path once and reports whether it is canonical, so that every parser
// up to the pod sees the same path. It must have no empty or dot segments, semicolons,
// backslashes, control characters, encoded slashes or double encoding. A trailing slash is
// significant.
func normalize(raw string) (string, bool) {
	if isCleanPath(raw) {
		return raw, true
	}
	if lower := strings.ToLower(raw); strings.Contains(lower, "%2f") || strings.Contains(lower, "%5c") || strings.Contains(raw, "#") {
		return "", false
	}
	p, err := url.PathUnescape(raw)
	if err != nil || !utf8.ValidString(p) || !strings.HasPrefix(p, "/") {
		return "", false
	}
	for _, c := range p {
		if c < ' ' || c == 0x7f || c == ';' || c == '\\' || c == '%' {
			return "", false
		}
	}
	clean := path.Clean(p)
	if clean != "/" && strings.HasSuffix(p, "/") {
		clean += "/"
	}
	return p, clean == p
}

// isCleanPath reports whether a path consists of nonempty segments of letters, digits, hyphens, underscores
// and dots, none of which begins with a dot. Nearly all paths do.
func isCleanPath(path string) bool {
	last := byte('x')
	for _, c := range []byte(path) {
		word := c|0x20 >= 'a' && c|0x20 <= 'z' || c >= '0' && c <= '9' || c == '-' || c == '_'
		if !word && (c != '/' && c != '.' || last == '/') {
			return false
		}
		last = c
	}
	return strings.HasPrefix(path, "/")
}
