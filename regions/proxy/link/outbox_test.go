package link

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"sync"
	"testing"
	"time"
)

// thinLink sends only as many bytes as it is allowed, and receives without a limit.
type thinLink struct {
	changed   *sync.Cond
	allowance int
	isBlocked bool // a write waits for a larger allowance
	dials     int
}

const unlimited = 1 << 30

func (l *thinLink) allow(bytes int) {
	l.changed.L.Lock()
	defer l.changed.L.Unlock()
	l.allowance, l.isBlocked = bytes, false
	l.changed.Broadcast()
}

func (l *thinLink) awaitBlocked() {
	l.changed.L.Lock()
	defer l.changed.L.Unlock()
	for !l.isBlocked {
		l.changed.Wait()
	}
}

func (l *thinLink) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	l.changed.L.Lock()
	l.dials++
	l.changed.L.Unlock()
	c, err := Dialer().DialContext(ctx, network, addr)
	return thinConn{c, l}, err
}

type thinConn struct {
	net.Conn
	link *thinLink
}

func (c thinConn) Write(p []byte) (int, error) {
	l := c.link
	l.changed.L.Lock()
	for l.allowance < len(p) {
		l.isBlocked = true
		l.changed.Broadcast()
		l.changed.Wait()
	}
	l.allowance -= len(p)
	l.changed.L.Unlock()
	return c.Conn.Write(p)
}

// farRegion serves a stream at /stream, and otherwise the hash of the request's body.
type farRegion struct {
	*thinLink
	t      *testing.T
	url    string
	links  *Links
	events chan []byte
}

func newFarRegion(t *testing.T) *farRegion {
	t.Helper()
	r := &farRegion{t: t, thinLink: &thinLink{changed: sync.NewCond(new(sync.Mutex)), allowance: unlimited}, events: make(chan []byte)}
	server := httptest.NewUnstartedServer(r)
	server.EnableHTTP2 = true
	server.Config.HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: 2 << 20, MaxReceiveBufferPerConnection: 3 << 20}
	server.StartTLS()
	r.url = server.URL
	r.links = New(Options{Dial: r.dial, Timeout: time.Minute, TLS: server.Client().Transport.(*http.Transport).TLSClientConfig, Now: time.Now})
	t.Cleanup(func() {
		r.allow(unlimited)
		r.links.CloseIdle()
		server.CloseClientConnections()
		server.Close()
	})
	return r
}

func (r *farRegion) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	if req.URL.Path != "/stream" {
		body, _ := io.ReadAll(req.Body)
		_, _ = fmt.Fprintf(w, "%x", sha256.Sum256(body))
		return
	}
	for {
		_ = http.NewResponseController(w).Flush()
		select {
		case event := <-r.events:
			_, _ = w.Write(event)
		case <-req.Context().Done():
			return
		}
	}
}

func (r *farRegion) send(ctx context.Context, path string, body []byte, isCall bool) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, r.url+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	return r.links.ToRegion(Target{Scheme: "https", GRPC: isCall, Whole: true}).RoundTrip(req)
}

// upload sends a body, and checks that it has arrived unchanged.
func (r *farRegion) upload(ctx context.Context, size int, isCall bool) error {
	body := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(size)}).Read(body)
	res, err := r.send(ctx, "/", body, isCall)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if sum, err := io.ReadAll(res.Body); string(sum) != fmt.Sprintf("%x", sha256.Sum256(body)) {
		return fmt.Errorf("a body of %d bytes has arrived with the hash %q: %w", size, sum, err)
	}
	return nil
}

func TestUploadsHoldUpNoOtherRequest(t *testing.T) {
	for name, isCall := range map[string]bool{"HTTP": false, "gRPC": true} {
		t.Run(name, func(t *testing.T) {
			r := newFarRegion(t)
			stream, err := r.send(t.Context(), "/stream", nil, isCall)
			if err != nil {
				t.Fatal(err)
			}
			defer stream.Body.Close()

			r.allow(0)
			var uploads, begun sync.WaitGroup
			for i := range 4 {
				begun.Add(1)
				ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{WroteHeaders: begun.Done})
				uploads.Go(func() {
					if err := r.upload(ctx, 1<<20-i, isCall); err != nil {
						t.Error(err)
					}
				})
			}
			begun.Wait()
			r.awaitBlocked()

			// net/http acknowledges each 4 KiB that is read.
			for range 20 {
				r.events <- make([]byte, 5<<10)
				if _, err := io.ReadFull(stream.Body, make([]byte, 5<<10)); err != nil {
					t.Fatalf("the stream has ended during the uploads: %v", err)
				}
			}

			queued := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{WroteRequest: func(httptrace.WroteRequestInfo) { r.allow(512 << 10) }})
			if err := r.upload(queued, 1000, isCall); err != nil {
				t.Errorf("a small request has not overtaken the uploads: %v", err)
			}
			r.allow(unlimited)
			uploads.Wait()
			if r.dials != 1 {
				t.Errorf("the requests took %d connections, and so paid for handshakes and slow starts", r.dials)
			}
		})
	}
}

func TestCanceledUploadDoesNotWaitForTheLink(t *testing.T) {
	r := newFarRegion(t)
	if err := r.upload(t.Context(), 100, false); err != nil {
		t.Fatal(err)
	}
	r.allow(0)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- r.upload(ctx, 1<<20, false) }()
	r.awaitBlocked()
	cancel()
	if err := <-ended; err == nil {
		t.Error("an upload has succeeded over a link that sends nothing")
	}
	r.allow(unlimited)
	if err := r.upload(t.Context(), 1<<20, false); err != nil {
		t.Errorf("the next upload: %v", err)
	}
}

func TestOutboxReportsAFailedWrite(t *testing.T) {
	near, far := net.Pipe()
	_ = far.Close()
	o := &outbox{Conn: near}
	for range 3 { // a full outbox waits for the write before
		if _, err := o.Write(make([]byte, maxQueued)); err != nil {
			return
		}
	}
	t.Error("writes to a closed connection succeed")
}
