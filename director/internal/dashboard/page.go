// Package dashboard serves the director's web page and the feed of server-sent events that keeps it current.
//
// The page's source is in web. Its build, in assets, is committed so that building Rhumb needs only Go; run
// "make dashboard" after changing the source.
package dashboard

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"fmt"
	"net/http"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/admin"
)

//go:embed assets openapi.json
var embedded embed.FS

// policy is the Content-Security-Policy. It allows no inline code, no requests to other origins, no framing, and no
// assignment of strings to innerHTML and its relatives.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'"

// mediaTypes is fixed, because mime.TypeByExtension depends on the machine's configuration.
var mediaTypes = map[string]string{
	".html": "text/html; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".css": "text/css; charset=utf-8",
	".txt": "text/plain; charset=utf-8", ".svg": "image/svg+xml", ".json": "application/json",
}

// Mount registers the page and the OpenAPI document. They need no token: they are the same in every fleet, and the page
// has to load before it can ask for one.
func Mount(m *admin.Mux) {
	m.HandlePublic("GET /{$}", newFile("assets/index.html"))
	for _, name := range []string{"app.js", "app.css", "icon.svg", "licenses.txt"} {
		m.HandlePublic("GET /assets/"+name, newFile("assets/"+name))
	}
	m.HandlePublic("GET /api/v1/openapi.json", newFile("openapi.json"))
}

// file serves an embedded file, which it compresses on first use.
type file struct {
	name string

	load           sync.Once
	plain, gzipped []byte
	etag           string
}

func newFile(name string) *file { return &file{name: name} }

func (f *file) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.load.Do(func() {
		f.plain, _ = embedded.ReadFile(f.name) // TestPage checks that all files exist
		var b bytes.Buffer
		z := gzip.NewWriter(&b)
		_, _ = z.Write(f.plain) // writing to a buffer cannot fail
		_ = z.Close()
		sum := sha256.Sum256(f.plain)
		f.gzipped, f.etag = b.Bytes(), fmt.Sprintf(`W/"%x"`, sum[:12])
	})
	h, body := w.Header(), f.plain
	h.Set("Content-Type", mediaTypes[path.Ext(f.name)])
	h.Set("Content-Security-Policy", policy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cache-Control", "no-cache") // browsers revalidate, so an upgrade takes effect with the next page load
	h.Set("ETag", f.etag)
	h.Set("Vary", "Accept-Encoding")
	if acceptsGzip(r) {
		h.Set("Content-Encoding", "gzip")
		body = f.gzipped
	}
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(body))
}

func acceptsGzip(r *http.Request) bool {
	for coding := range strings.SplitSeq(r.Header.Get("Accept-Encoding"), ",") {
		if name, weight, weighted := strings.Cut(strings.ReplaceAll(coding, " ", ""), ";q="); name == "gzip" {
			return !weighted || strings.Trim(weight, "0.") != ""
		}
	}
	return false
}
