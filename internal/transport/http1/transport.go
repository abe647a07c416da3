package http1

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/transport/sock"
)

// Transport sends requests over HTTP/1.1 and keeps connections open for reuse. Unlike net/http's, it
// never repeats a request. All exported fields are required.
type Transport struct {
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// IdleConns bounds the idle connections per address, and IdleTimeout how long each is kept.
	IdleConns   int
	IdleTimeout time.Duration
	// MaxHead bounds the bytes of a response's head, together with any 1xx responses before it.
	MaxHead int64

	mu      sync.Mutex
	idle    map[string][]*clientConn // by address, oldest first; guarded by mu, as are the following
	sweeper *time.Timer              // nil if no sweep is scheduled
	closing bool                     // CloseIdle was called, and no request has begun since
}

// SafeIdle is the longest that a connection may have been idle and still be used for a request that
// cannot be repeated. It is shorter than any server's keep-alive timeout, and long enough for a
// busy pod's connections to be reused.
const SafeIdle = 100 * time.Millisecond

// Options are the settings of one request.
type Options struct {
	// Fresh uses a new connection, and closes it after the response.
	Fresh bool
	// MaxIdle, if positive, is the longest that a reused connection may have been idle.
	MaxIdle time.Duration
	Trace   Trace
}

// Trace is told about the progress of a request. WroteRequest may be called on another goroutine.
type Trace interface {
	GotConn(c net.Conn, reused bool)
	WroteRequest(err error)
	GotFirstByte()
	Got1xx(status int, h http.Header)
}

// clientConn is a connection to a server.
type clientConn struct {
	transport *Transport
	addr      string
	conn      net.Conn
	in        input
	reused    bool
	arrived   chan error // receives the result of awaitByte
	sent      chan bool  // receives whether the whole request was written
	abort     func()     // closes conn

	pooled    bool // guarded by the transport's mu
	idleSince time.Time
}

// smallBody is the largest body that is written before the response is read. It fits the socket's
// buffer. A larger one gets a goroutine, because a server may respond without reading all of it.
const smallBody = 8 << 10

// Do sends a request to r.URL.Host and returns the response, whose body must be closed or read to its
// end. The request's length must be known. Canceling ctx closes the connection; r's own context is not used.
func (t *Transport) Do(ctx context.Context, r *http.Request, o Options) (*http.Response, error) {
	c, err := t.connect(ctx, r.URL.Host, o)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, c.abort)
	o.Trace.GotConn(c.conn, c.reused)
	if r.ContentLength <= smallBody {
		c.send(r, o)
	} else {
		go c.send(r, o)
	}
	res, body, err := c.receive(r, o.Trace)
	if err != nil {
		stop()
		c.abort()
		return nil, err
	}
	res.Request, body.conn, body.stop = r, c, stop
	body.reusable = !o.Fresh && !res.Close && res.StatusCode >= http.StatusOK
	return res, nil
}

func (t *Transport) connect(ctx context.Context, addr string, o Options) (*clientConn, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if !o.Fresh {
		if c := t.take(addr, o.MaxIdle); c != nil {
			return c, nil
		}
	}
	conn, err := t.Dial(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	c := &clientConn{transport: t, addr: addr, conn: conn, arrived: make(chan error, 1), sent: make(chan bool, 1), abort: func() { _ = conn.Close() }}
	c.in.conn = sock.Direct(conn)
	return c, nil
}

// writers are large enough to send the head and a long prompt in one system call.
var writers = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, 128<<10) }}

// earlyResponseWait is how long a connection stays open after a failed write. The server may have
// responded before it stopped reading, as when it rejects a large body.
const earlyResponseWait = 250 * time.Millisecond

// send writes a request.
func (c *clientConn) send(r *http.Request, o Options) {
	w := writers.Get().(*bufio.Writer)
	w.Reset(c.conn)
	_, _ = w.Write(appendRequest(w.AvailableBuffer(), r, o.Fresh)) // Flush returns any error
	var err error
	if r.ContentLength > 0 {
		var n int64
		if n, err = io.Copy(w, r.Body); err == nil && n != r.ContentLength {
			err = fmt.Errorf("the request body has %d bytes instead of %d", n, r.ContentLength)
		}
		_ = r.Body.Close()
	}
	if lost := w.Flush(); lost != nil {
		err = lost
		time.AfterFunc(earlyResponseWait, c.abort)
	} else if err != nil {
		c.abort() // the body failed, and the server would wait for the rest
	}
	w.Reset(nil)
	writers.Put(w)
	o.Trace.WroteRequest(err)
	c.sent <- err == nil
}

// senderWait is how long a complete response waits for the goroutine that writes its request. A quick pod often responds
// before that goroutine has returned from its last system call.
const senderWait = 5 * time.Millisecond

// isSent reports whether the whole request has been written. Call it at most once for each request.
func (c *clientConn) isSent() bool {
	if len(c.sent) > 0 {
		return <-c.sent // without a timer
	}
	select {
	case isWhole := <-c.sent:
		return isWhole
	case <-time.After(senderWait):
		return false
	}
}

func appendRequest(b []byte, r *http.Request, closes bool) []byte {
	b = append(append(b, r.Method...), ' ')
	if r.URL.RawQuery == "" && isPlainPath(r.URL.Path) {
		b = append(b, r.URL.Path...)
	} else {
		b = append(b, r.URL.RequestURI()...)
	}
	b = appendField(append(b, " HTTP/1.1\r\n"...), "Host", r.Host)
	for name, values := range r.Header {
		switch name {
		case "Host", "Content-Length", "Transfer-Encoding", "Connection":
		default:
			b = appendField(b, name, values...)
		}
	}
	if r.ContentLength > 0 || r.Method == http.MethodPost {
		b = appendLength(b, r.ContentLength)
	}
	if closes {
		b = append(b, "Connection: close\r\n"...)
	}
	return append(b, "\r\n"...)
}

// receive reads the head of the final response. The caller must complete body, on which res.Body relies.
func (c *clientConn) receive(r *http.Request, trace Trace) (res *http.Response, body *responseBody, err error) {
	if c.reused {
		err = <-c.arrived
	} else {
		err = c.in.fill()
	}
	if err != nil {
		return nil, nil, err
	}
	trace.GotFirstByte()
	both := new(struct { // one allocation
		res  http.Response
		body responseBody
	})
	res, body = &both.res, &both.body
	head := c.in.head()
	if r.Method == http.MethodHead || !parseResponse(head, res) {
		res, err = c.receiveOther(r, trace, body)
		return res, body, err
	}
	if c.in.discard(len(head)); res.ContentLength < 0 {
		chunks := &Chunks{res: res}
		res.Body = chunks
		return res, &chunks.body, nil
	}
	body.sized = sizedBody{&c.in, res.ContentLength}
	body.from, res.Body = &body.sized, body
	return res, body, nil
}

// receiveOther lets net/http read a response that is not in the plain form.
func (c *clientConn) receiveOther(r *http.Request, trace Trace, body *responseBody) (*http.Response, error) {
	limit := &io.LimitedReader{R: &c.in, N: c.transport.MaxHead}
	in := bufio.NewReader(limit)
	for {
		res, err := http.ReadResponse(in, r)
		switch {
		case err != nil && limit.N <= 0:
			return nil, fmt.Errorf("the response headers exceed %d bytes", c.transport.MaxHead)
		case err != nil:
			return nil, err
		case res.StatusCode < http.StatusContinue:
			return nil, fmt.Errorf("the response has the invalid status %d", res.StatusCode)
		case res.StatusCode >= http.StatusOK || res.StatusCode == http.StatusSwitchingProtocols:
			limit.N, body.overruns = math.MaxInt64, func() bool { return in.Buffered() > 0 }
			body.from, res.Body = res.Body, body // the original is never closed, because that would read the rest
			return res, nil
		}
		trace.Got1xx(res.StatusCode, res.Header)
	}
}
