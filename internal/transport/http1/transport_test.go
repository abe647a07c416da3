package http1

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

// trace records whether the connection was reused, and the informational responses.
type trace struct {
	reused bool
	early  []int
}

func (t *trace) GotConn(_ net.Conn, reused bool)  { t.reused = reused }
func (*trace) WroteRequest(error)                 {}
func (*trace) GotFirstByte()                      {}
func (t *trace) Got1xx(status int, _ http.Header) { t.early = append(t.early, status) }

// newTransport returns a transport whose connections lead to serve, which is called for each request's head.
func newTransport(t *testing.T, serve func(net.Conn, *http.Request)) *Transport {
	transport := &Transport{IdleConns: 2, IdleTimeout: 4 * time.Second, MaxHead: 2 * readSize}
	transport.Dial = func(context.Context, string, string) (net.Conn, error) {
		here, there := net.Pipe()
		go func() {
			defer there.Close()
			for in := bufio.NewReader(there); ; {
				r, err := http.ReadRequest(in)
				if err != nil {
					return
				}
				serve(there, r)
			}
		}()
		return here, nil
	}
	t.Cleanup(transport.CloseIdle)
	return transport
}

func replying(text string) func(net.Conn, *http.Request) {
	return func(c net.Conn, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		_, _ = io.WriteString(c, text)
	}
}

// do describes the result of one request.
func do(ctx context.Context, transport *Transport, size int, o Options) string {
	r, _ := http.NewRequest(http.MethodPost, "http://pod/", strings.NewReader(strings.Repeat("x", size)))
	seen := new(trace)
	o.Trace = seen
	defer synctest.Wait()
	res, err := transport.Do(ctx, r, o)
	if err != nil {
		return "failed"
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	return fmt.Sprintf("%v %d %s %v %v reused=%v", seen.early, res.StatusCode, body, err, res.Trailer, seen.reused)
}

const ok = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nhi"

// TestSecondResponse checks the second of two equal exchanges, which shows whether the connection was kept.
func TestSecondResponse(t *testing.T) {
	for reply, want := range map[string]string{
		ok: "[] 200 hi <nil> map[] reused=true",
		"HTTP/1.1 503 Busy\r\nContent-Length: 0\r\n\r\n":                                    "[] 503  <nil> map[] reused=true",
		"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhi\r\n0\r\nA: b\r\n\r\n": "[] 200 hi <nil> map[A:[b]] reused=true",
		"HTTP/1.1 103 Early Hints\r\n\r\n" + ok:                                             "[103] 200 hi <nil> map[] reused=true",
		"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\nhi":               "[] 200 hi <nil> map[] reused=false",
		ok + ok:     "[] 200 hi <nil> map[] reused=false",
		"hello\r\n": "failed",
		"HTTP/1.1 200 OK\r\nA: " + strings.Repeat("x", 2*readSize) + "\r\n\r\n": "failed",
		strings.Repeat("HTTP/1.1 100 Continue\r\n\r\n", readSize) + ok:          "failed",
	} {
		for _, size := range []int{2, 40 * smallBody} {
			virtualtime.Test(t, func(t *testing.T) {
				transport := newTransport(t, func(c net.Conn, r *http.Request) {
					_, _ = io.Copy(io.Discard, r.Body)
					_, _ = io.WriteString(c, reply)
				})
				do(t.Context(), transport, size, Options{})
				if got := do(t.Context(), transport, size, Options{}); got != want {
					t.Errorf("%.80q: got %s, want %s", reply, got, want)
				}
			})
		}
	}
}

func TestUnusableConnectionsAreNotReused(t *testing.T) {
	for name, c := range map[string]struct {
		after   func(net.Conn) // runs a second after the response
		idle    time.Duration
		options Options
		reused  bool
	}{
		"recently used":      {idle: 3 * time.Second, reused: true},
		"idle for too long":  {idle: 5 * time.Second},
		"older than MaxIdle": {idle: 2 * time.Second, options: Options{MaxIdle: time.Second}},
		"fresh":              {options: Options{Fresh: true}},
		"closed":             {idle: 2 * time.Second, after: func(c net.Conn) { c.Close() }},
		"unasked response":   {idle: 2 * time.Second, after: func(c net.Conn) { _, _ = io.WriteString(c, "HTTP/1.1 408 Timeout\r\n\r\n") }},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			transport := newTransport(t, func(conn net.Conn, r *http.Request) {
				if replying(ok)(conn, r); c.after != nil {
					time.AfterFunc(time.Second, func() { c.after(conn) })
				}
			})
			do(t.Context(), transport, 2, Options{})
			<-time.After(c.idle)
			if got, want := do(t.Context(), transport, 2, c.options), fmt.Sprint("[] 200 hi <nil> map[] reused=", c.reused); got != want {
				t.Errorf("%s: got %s, want %s", name, got, want)
			}
		})
	}
}

func TestResponseBeforeTheBodyIsRead(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		transport := newTransport(t, func(c net.Conn, _ *http.Request) {
			_, _ = io.WriteString(c, "HTTP/1.1 413 Too Large\r\nContent-Length: 2\r\n\r\nno")
			<-t.Context().Done()
		})
		for range 2 {
			if got, want := do(t.Context(), transport, 1<<20, Options{}), "[] 413 no <nil> map[] reused=false"; got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
	})
}

func TestCancelInterruptsTheResponse(t *testing.T) {
	for reply, want := range map[string]string{"HTTP/1.1 200": "failed", ok[:len(ok)-1]: "[] 200 h io: read/write on closed pipe map[] reused=false"} {
		virtualtime.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if got := do(ctx, newTransport(t, replying(reply)), 2, Options{}); got != want {
				t.Errorf("%q: got %s, want %s", reply, got, want)
			}
		})
	}
}
