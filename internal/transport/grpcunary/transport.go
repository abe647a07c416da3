// Package grpcunary sends unary gRPC calls to pods over HTTP/2 without TLS. It costs a third of net/http's
// client, because it handles only requests whose body is in memory: they need no goroutine, and all that
// are ready share one write. Frames are parsed by golang.org/x/net/http2.
package grpcunary

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/transport/http1"
)

// ErrRefused means that the server has not processed the request, and never will (RFC 9113 section 8.7).
var ErrRefused = errors.New("the server refused the HTTP/2 stream")

// Transport keeps connections open for reuse. It never repeats a request. All exported fields are required.
type Transport struct {
	Dial        func(ctx context.Context, network, addr string) (net.Conn, error)
	IdleTimeout time.Duration
	// MaxHead bounds the bytes of a response's headers, and of its trailers.
	MaxHead uint32

	mu    sync.Mutex
	conns map[string][]*conn // by address; guarded by mu
}

// maxHead is the size of the largest request headers that are sent. They fit one frame, and are below
// every server's limit.
const maxHead = 4 << 10

// Fits reports whether r's headers are small enough for [Transport.Do].
func Fits(r *http.Request) bool {
	const overhead = 32 // per field; RFC 9113 section 6.5.2
	size := len(r.Host) + 3*(len(r.URL.Path)+len(r.URL.RawQuery)) + 8*overhead
	for name, values := range r.Header {
		for _, v := range values {
			size += len(name) + len(v) + overhead
		}
	}
	return size <= maxHead
}

// Do sends a request that [Fits] to r.URL.Host. Its body must have a known length and never block. The
// response's body must be closed or read to its end. ctx ends any wait; r's own context is not used.
func (t *Transport) Do(ctx context.Context, r *http.Request, trace http1.Trace) (*http.Response, error) {
	defer r.Body.Close()
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	for {
		s := &stream{ctx: ctx, wake: make(chan struct{}, 1)}
		s.conn, s.dials = t.reserve(ctx, r.URL.Host)
		err := s.exchange(r, trace)
		if err == nil {
			s.res.Request, s.res.Body = r, s
			return &s.res, nil
		}
		// The stream that dials a connection never leaves it, so this loop ends.
		if _ = s.Close(); !errors.Is(err, errNoRoom) {
			return nil, err
		}
	}
}

// reserve returns a connection that has room for one more stream. It may still be connecting. dials reports
// that it is new.
func (t *Transport) reserve(ctx context.Context, addr string) (_ *conn, dials bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range t.conns[addr] {
		if c.reserve() {
			return c, false
		}
	}
	if t.conns == nil {
		t.conns = map[string][]*conn{}
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx)) // other requests may come to need it
	c := newConn(t, cancel)
	t.conns[addr] = append(t.conns[addr], c)
	go func() {
		c.run(ctx, addr)
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.conns[addr] = slices.DeleteFunc(t.conns[addr], func(other *conn) bool { return other == c }); len(t.conns[addr]) == 0 {
			delete(t.conns, addr)
		}
	}()
	return c, true
}

// CloseIdle closes the idle connections, and the others as soon as their current requests have ended.
func (t *Transport) CloseIdle() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, conns := range t.conns {
		retire(conns)
	}
}

// CloseIdleTo is [Transport.CloseIdle] for one address.
func (t *Transport) CloseIdleTo(addr string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	retire(t.conns[addr])
}

func retire(conns []*conn) {
	for _, c := range conns {
		c.mu.Lock()
		c.retireLocked()
		c.mu.Unlock()
	}
}

// appendHead appends a request's header block. It uses neither HPACK's table nor its Huffman code, which
// save bandwidth that a cluster has, at the cost of CPU time on both sides.
func appendHead(b []byte, r *http.Request) []byte {
	b = appendField(appendField(b, ":method", r.Method), ":scheme", "http")
	b = appendField(appendField(b, ":authority", r.Host), ":path", r.URL.RequestURI())
	for name, values := range r.Header {
		for _, v := range values {
			b = appendField(b, name, v)
		}
	}
	return appendField(b, "content-length", strconv.FormatInt(r.ContentLength, 10))
}

// appendField appends a literal field without indexing (RFC 7541 section 6.2.2).
func appendField(b []byte, name, value string) []byte {
	b = appendLength(append(b, 0), len(name))
	for _, c := range []byte(name) {
		if c >= 'A' && c <= 'Z' {
			c += 'a' - 'A'
		}
		b = append(b, c)
	}
	return append(appendLength(b, len(value)), value...)
}

// appendLength appends an integer with a prefix of seven bits (RFC 7541 section 5.1).
func appendLength(b []byte, n int) []byte {
	const prefix = 1<<7 - 1
	if n < prefix {
		return append(b, byte(n))
	}
	return binary.AppendUvarint(append(b, prefix), uint64(n-prefix))
}
