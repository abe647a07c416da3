package http1

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// pipes is a listener of in-memory connections.
type pipes struct {
	conns  chan net.Conn
	closed chan struct{}
}

func (p *pipes) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *pipes) Close() error {
	close(p.closed)
	return nil
}

func (*pipes) Addr() net.Addr { return &net.TCPAddr{} }

// client is a raw connection to a server.
type client struct {
	net.Conn
	in *bufio.Reader
}

func (p *pipes) dial(t *testing.T) *client {
	here, there := net.Pipe()
	t.Cleanup(func() { here.Close() })
	p.conns <- there
	return &client{here, bufio.NewReader(here)}
}

func (c *client) send(text string) { go func() { _, _ = io.WriteString(c, text) }() }

// receive describes the next response.
func (c *client) receive() string {
	res, err := http.ReadResponse(c.in, nil)
	if err != nil {
		return "no response"
	}
	body, err := io.ReadAll(res.Body)
	text := fmt.Sprintf("%s %v length=%d close=%v %q %v trailers=%v", res.Status, res.Header, res.ContentLength, res.Close, body, err, res.Trailer)
	if res.StatusCode < http.StatusOK {
		text += ", then " + c.receive()
	}
	return text
}

type server interface {
	Serve(net.Listener) error
	Close() error
}

func start(t *testing.T, s server) *pipes {
	l := &pipes{make(chan net.Conn), make(chan struct{})}
	go func() { _ = s.Serve(l) }()
	t.Cleanup(func() { s.Close() })
	synctest.Wait()
	return l
}

func newServer(h http.HandlerFunc) *Server {
	return &Server{HTTP: &http.Server{Handler: h, ReadHeaderTimeout: 5 * time.Second, IdleTimeout: time.Minute}}
}

const small = post + "Content-Length: 2\r\n\r\n{}"

// TestResponsesMatchNetHTTP sends each request twice on a connection, to both servers.
func TestResponsesMatchNetHTTP(t *testing.T) {
	write := func(w http.ResponseWriter, text string) { _, _ = io.WriteString(w, text) }
	echo := func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		fmt.Fprint(w, r.Method, r.URL, r.Host, r.Header, len(body), err)
	}
	for name, c := range map[string]struct {
		request string
		handler http.HandlerFunc
	}{
		"echo":            {small, echo},
		"large body":      {post + "Content-Length: 100000\r\n\r\n" + strings.Repeat("x", 100000), echo},
		"chunked request": {post + "Transfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n", echo},
		"large head":      {post + "A: " + strings.Repeat("x", readSize) + "\r\n\r\n", func(http.ResponseWriter, *http.Request) {}},
		"malformed":       {post + "A b\r\n\r\n", echo},
		"line after body": {small + "\r\n", echo},
		"client closes":   {post + "Connection: close\r\n\r\n", echo},
		"unread body":     {small, func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "no", http.StatusForbidden) }},
		"unsent body":     {post + "Content-Length: 400000\r\n\r\n", func(w http.ResponseWriter, _ *http.Request) { write(w, "no") }},
		"full duplex": {post + "Content-Length: 100000\r\n\r\n" + strings.Repeat("x", 100000), func(w http.ResponseWriter, r *http.Request) {
			control := http.NewResponseController(w)
			fmt.Fprint(w, control.EnableFullDuplex())
			_ = control.Flush()
			n, err := io.Copy(io.Discard, r.Body)
			fmt.Fprint(w, n, err)
		}},
		"no content":     {small, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent); write(w, "x") }},
		"long response":  {small, func(w http.ResponseWriter, _ *http.Request) { write(w, "a"); write(w, strings.Repeat("b", 3*holdSize)) }},
		"handler closes": {small, func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Connection", "close") }},
		"short response": {small, func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Content-Length", "5"); write(w, "abc") }},
		"informational": {small, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Link", "a")
			w.WriteHeader(http.StatusEarlyHints)
			write(w, "b")
		}},
		"trailers": {small, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Trailer", "A, b")
			write(w, "c")
			w.(http.Flusher).Flush()
			write(w, "d")
			w.Header().Set("B", "e")
			w.Header().Set(http.TrailerPrefix+"F", "g")
			w.Header().Set("Late", "h")
		}},
		"aborted": {small, func(w http.ResponseWriter, _ *http.Request) {
			write(w, "a")
			w.(http.Flusher).Flush()
			panic(http.ErrAbortHandler)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			exchange := func(s func() server) (text string) {
				virtualtime.Test(t, func(t *testing.T) {
					conn := start(t, s()).dial(t)
					for range 2 {
						conn.send(c.request)
						text += conn.receive() + "\n"
					}
					time.Sleep(time.Second) //nolint:forbidigo // virtual time, in which a closing server lingers
				})
				return text
			}
			got := exchange(func() server { return newServer(c.handler) })
			if want := exchange(func() server { return newServer(c.handler).HTTP }); got != want {
				t.Errorf("got\n%swant\n%s", got, want)
			}
		})
	}
}

func TestPipelineContinuesInNetHTTP(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c := start(t, newServer(func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			<-time.After(2 * watchAfter)
			_, own := w.(*response)
			fmt.Fprint(w, "own=", own, " ", r.Context().Err())
		})).dial(t)
		c.send(small + small + "PUT / HTTP/1.1\r\nHost: h\r\n\r\n" + small)
		for i, want := range []string{"own=true <nil>", "own=true <nil>", "own=false <nil>", "own=false <nil>"} {
			if got := c.receive(); !strings.Contains(got, want) {
				t.Errorf("response %d is %s, want %s", i, got, want)
			}
		}
	})
}

// TestAmbiguousHeadsAreRejected sends heads that net/http alone would accept, after a plain request.
func TestAmbiguousHeadsAreRejected(t *testing.T) {
	for _, head := range []string{"A: b\n", "A: b\r\n c\r\n", "Content-Length: 0\r\nContent-Length: 0\r\n", "Content-Length: 0\r\nTransfer-Encoding: chunked\r\n"} {
		virtualtime.Test(t, func(t *testing.T) {
			c := start(t, newServer(func(http.ResponseWriter, *http.Request) {})).dial(t)
			c.send(small + post + head + "\r\n")
			if first, second := c.receive(), c.receive(); !strings.HasPrefix(first, "200") || !strings.HasPrefix(second, "400") {
				t.Errorf("%q: the responses are %s and %s", head, first, second)
			}
		})
	}
}

func TestDisconnectCancelsRequest(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		canceled := make(chan time.Time)
		c := start(t, newServer(func(_ http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			<-r.Context().Done()
			canceled <- time.Now()
		})).dial(t)
		began := time.Now()
		_, _ = io.WriteString(c, small)
		c.Close()
		if took := (<-canceled).Sub(began); took != watchAfter {
			t.Errorf("canceled after %v, want %v", took, watchAfter)
		}
	})
}

func TestTimeouts(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		l := start(t, newServer(func(http.ResponseWriter, *http.Request) {}))
		for sent, want := range map[string]time.Duration{"": 5 * time.Second, post: 5 * time.Second, small: time.Minute} {
			c, began := l.dial(t), time.Now()
			if sent != "" {
				c.send(sent)
			}
			if _, _ = io.Copy(io.Discard, c); time.Since(began) != want {
				t.Errorf("after %q the connection closed in %v, want %v", sent, time.Since(began), want)
			}
		}
	})
}

func TestShutdownWaitsForRequests(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		finish := make(chan struct{})
		s := newServer(func(http.ResponseWriter, *http.Request) { <-finish })
		l := start(t, s)
		idle, busy := l.dial(t), l.dial(t)
		busy.send(small)
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := s.Shutdown(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Shutdown during a request returned %v", err)
		}
		if _, err := idle.in.ReadByte(); !errors.Is(err, io.EOF) {
			t.Errorf("idle connection: %v, want EOF", err)
		}
		close(finish)
		if got := busy.receive(); !strings.Contains(got, "200 OK") || !strings.Contains(got, "close=true") {
			t.Errorf("the last response is %s", got)
		}
		if err := s.Shutdown(t.Context()); err != nil {
			t.Error(err)
		}
	})
}
