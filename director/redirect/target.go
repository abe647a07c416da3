package redirect

import (
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/formats/apipath"
)

// target is the raw request target. The redirect preserves its original encoding.
type target struct {
	path  string
	query string // with its question mark, if there is one
}

// parseTarget extracts the target from the request line, or returns false if it has no path.
func parseTarget(r *http.Request) (target, bool) {
	raw := r.RequestURI
	if raw == "" { // constructed in process, not read from a connection
		raw = r.URL.RequestURI()
	}
	if !strings.HasPrefix(raw, "/") { // absolute form (RFC 9112 section 3.2.2), or "*"
		_, rest, ok := strings.Cut(raw, "://")
		slash := strings.IndexByte(rest, '/')
		if !ok || slash < 0 {
			return target{}, false
		}
		raw = rest[slash:]
	}
	t := target{path: raw}
	if i := strings.IndexByte(raw, '?'); i >= 0 {
		t.path, t.query = raw[:i], raw[i:]
	}
	return t, true
}

// clean reports whether the path is free of empty and dot segments, which clients
// would resolve before they follow a redirect.
func (t target) clean() bool {
	for p := range strings.SplitSeq(strings.TrimPrefix(t.path, "/"), "/") {
		switch strings.ReplaceAll(strings.ToLower(p), "%2e", ".") {
		case "", ".", "..":
			return false
		}
	}
	return true
}

// builtIn reports whether the path can be one of a gateway's built-in routes. Triton's loading,
// shared memory, trace and logging routes are not. Every path under /v1 is accepted, because the
// gateway may be newer than the director and have more routes.
func (t target) builtIn() bool {
	switch t.path {
	case "/health", "/v2", "/v2/repository/index":
		return true
	case "/api/chat", "/api/generate", "/api/embed", "/api/embeddings", "/api/show", "/api/tags", "/api/ps", "/api/version": // Ollama's
		return true
	}
	return apipath.Has(t.path) || t.clean() && (strings.HasPrefix(t.path, "/v1/") || strings.HasPrefix(t.path, "/v2/models/") || strings.HasPrefix(t.path, "/v2/health/"))
}

// modelPath matches a path that names a model. The name is one segment in Triton's
// routes and their aliases under /v1, and the rest of the path in OpenAI's.
var modelPath = regexp.MustCompile(`^/v2/models/([^/]+)` +
	`|^/v1/models/([^/]+)(?:/versions/\d+)?(?:/(?:ready|config|stats|infer|generate|generate_stream))?$` +
	`|^/v1/models/(.+)`)

// model returns the model that the path names, or "".
func (t target) model() string {
	match := modelPath.FindStringSubmatch(t.path)
	if match == nil || t.path == "/v2/models/stats" {
		return ""
	}
	name, err := url.PathUnescape(match[1] + match[2] + match[3])
	if err != nil {
		return ""
	}
	return name
}

// escaped returns the target for use in a URL. Bytes that RFC 3986 allows are unchanged. Others are
// percent-encoded: "#" would end the URL, browsers treat a backslash as a slash, and headers cannot hold control
// characters.
func (t target) escaped() string {
	b := make([]byte, 0, len(t.path)+len(t.query))
	for _, c := range []byte(t.path + t.query) {
		if inURL(c) {
			b = append(b, c)
		} else {
			b = fmt.Appendf(b, "%%%02X", c)
		}
	}
	return string(b)
}

// inURL reports whether c may appear in a path or query: RFC 3986 sections 2.2 and 2.3, without "#" and with "%".
func inURL(c byte) bool {
	return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' ||
		strings.IndexByte("-._~:/?[]@!$&'()*+,;=%", c) >= 0
}
