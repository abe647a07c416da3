package dashboard

import (
	"bufio"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func newMux() *admin.Mux {
	return admin.NewMux(prometheus.NewRegistry(), func() error { return nil }, slog.New(slog.DiscardHandler))
}

func TestPage(t *testing.T) {
	m := newMux()
	Mount(m)
	m.Set(admin.Options{Token: "secret"})
	get := func(path string, header http.Header) *httptest.ResponseRecorder {
		r, w := httptest.NewRequest(http.MethodGet, path, nil), httptest.NewRecorder()
		r.Header = header
		m.ServeHTTP(w, r)
		return w
	}
	names, err := fs.Glob(embedded, "assets/*")
	if err != nil || len(names) != 5 {
		t.Fatalf("embedded %v, %v", names, err)
	}
	size := 0
	for _, name := range names {
		path := "/" + strings.TrimSuffix(name, "assets/index.html")
		want, _ := embedded.ReadFile(name)
		plain := get(path, http.Header{"Accept-Encoding": {"br, gzip;q=0"}})
		if plain.Code != http.StatusOK || plain.Body.String() != string(want) || plain.Header().Get("Content-Security-Policy") != policy {
			t.Errorf("%s: status %d, %d bytes, %v", path, plain.Code, plain.Body.Len(), plain.Header())
		}
		if again := get(path, http.Header{"If-None-Match": {plain.Header().Get("ETag")}}); again.Code != http.StatusNotModified {
			t.Errorf("%s with its ETag: status %d", path, again.Code)
		}
		size += get(path, http.Header{"Accept-Encoding": {"gzip, deflate"}}).Body.Len()
	}
	if t.Logf("the page has %d bytes gzipped", size); size > 300_000 {
		t.Error("the limit is 300 kB")
	}
}

// TestFeed opens plain and compressed streams at different times. Each must get every later version, although each
// version is built only once.
func TestFeed(t *testing.T) {
	var builds atomic.Int32
	feed := NewFeed(func() any { return fmt.Sprint("line\nbreak ", builds.Add(1)) })
	m := newMux()
	m.HandleHTTP("GET /stream", feed.Stream(m.Allows))
	m.Set(admin.Options{Token: "full", ReadToken: "viewer"})
	server := httptest.NewServer(m)
	defer server.Close()

	var streams []*bufio.Scanner
	for version := 1; version <= 4; version++ {
		compress := version%2 == 0
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, server.URL+"/stream", nil)
		req.Header.Set("Authorization", "Bearer viewer")
		res, err := (&http.Transport{DisableCompression: !compress, DisableKeepAlives: true}).RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		if res.Uncompressed != compress || res.Header.Get("Content-Type") != "text/event-stream" {
			t.Fatalf("compressed %v, headers %v", res.Uncompressed, res.Header)
		}
		streams = append(streams, bufio.NewScanner(res.Body))
		for i, lines := range streams {
			for _, want := range []string{"event: overview", fmt.Sprintf(`data: "line\nbreak %d"`, version), ""} {
				if !lines.Scan() || lines.Text() != want {
					t.Fatalf("stream %d: got %q, %v; want %q", i, lines.Text(), lines.Err(), want)
				}
			}
		}
		if version == 4 {
			m.Set(admin.Options{Token: "full", ReadToken: "replaced"})
		}
		feed.Expire()
	}
	for i, lines := range streams {
		if lines.Scan() {
			t.Errorf("stream %d sent %q after its token was replaced", i, lines.Text())
		}
	}
	if builds.Load() != 4 {
		t.Errorf("%d builds of 4 versions", builds.Load())
	}
}

func TestStreamLimit(t *testing.T) {
	feed, w := NewFeed(func() any { return nil }), httptest.NewRecorder()
	feed.streams.Store(maxStreams)
	feed.Stream(func(*http.Request) bool { return true }).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
	if w.Code != http.StatusServiceUnavailable || feed.streams.Load() != maxStreams || feed.dropped.Load() != 1 {
		t.Errorf("status %d, %d streams counted, %d dropped", w.Code, feed.streams.Load(), feed.dropped.Load())
	}
}

// pipeResponse is a response whose body goes to a connection.
type pipeResponse struct {
	http.ResponseWriter
	conn net.Conn
}

func (p pipeResponse) Write(b []byte) (int, error)        { return p.conn.Write(b) }
func (p pipeResponse) SetWriteDeadline(t time.Time) error { return p.conn.SetWriteDeadline(t) }

func TestClientThatStopsReadingIsDropped(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		feed := NewFeed(func() any { return nil })
		registry := prometheus.NewRegistry()
		feed.Register(registry)
		conn, _ := net.Pipe()
		defer conn.Close()
		stream := feed.Stream(func(*http.Request) bool { return true })
		go stream.ServeHTTP(pipeResponse{httptest.NewRecorder(), conn}, httptest.NewRequest(http.MethodGet, "/", nil))
		synctest.Wait()
		feed.Expire()
		if _, err := feed.JSON(); err != nil || feed.streams.Load() != 1 {
			t.Errorf("beside a blocked stream: got %v and %d open streams", err, feed.streams.Load())
		}
		<-time.After(writeTimeout)
		synctest.Wait()
		if dropped := testutil.ToFloat64(registry); dropped != 1 || feed.streams.Load() != 0 {
			t.Errorf("%v streams were dropped and %d are open, want 1 and 0", dropped, feed.streams.Load())
		}
	})
}
