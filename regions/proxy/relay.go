package proxy

import (
	"cmp"
	"errors"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// relay sends a response to the client. It aborts one whose body fails, or whose events end in an error.
//
// Keep its frame and those of its callers small. While all frames of a waiting stream take less than 3.2 kB, the runtime
// shrinks its stack from 16 to 8 kB.
func (x *exchange) relay(res *http.Response) {
	defer res.Body.Close()
	announced := 0
	s, streams := res.Body.(*stream)
	hasHead := x.beat.sentHead()
	x.account.SetCache(x)
	if !hasHead {
		announced = x.writeHead(res)
	} else if !streams {
		x.failInStream(errorMessage(res))
		return
	}
	unaryCall := x.unaryCall()
	var err error
	if streams {
		err = x.copyStream(s)
	} else if err = x.sendInspected(res); err == nil {
		err = x.copyBody(res.Body, !unaryCall && (res.ContentLength < 0 || hasEvents(res.Header)))
	}
	if err != nil {
		if (streams || res.ContentLength > 0) && x.w.Failed() == nil {
			// The server may still hold a part of the response. A client that got nothing would take the
			// connection for a stale one, and might repeat the request. The framing shows that the rest is missing.
			_ = x.w.FlushError() // the Writer records any error
		}
		x.abort()
		return
	}
	if len(res.Trailer) > 0 && !unaryCall && !streams {
		_ = x.w.FlushError() // makes an HTTP/1.1 response chunked; the Writer records any error
	}
	x.writeTrailers(res, announced)
}

// writeTrailers sets the trailers of res, of which the head has announced some number.
func (x *exchange) writeTrailers(res *http.Response, announced int) {
	if len(res.Trailer) == 0 {
		return
	}
	h := x.w.Header()
	prefix := ""
	if len(res.Trailer) != announced {
		prefix = http.TrailerPrefix
	}
	for name, values := range res.Trailer {
		if len(values) > 0 {
			h[prefix+name] = slices.Concat(h[prefix+name], values)
		}
	}
}

// abort breaks the response off, as an engine's death would, so that it fails even for a client that skips error events.
// It panics with [http.ErrAbortHandler].
func (x *exchange) abort() {
	x.aborted = true
	// Outside a server, as when a test calls Forward, nothing would recover the panic.
	if x.ctx.Value(http.ServerContextKey) != nil {
		panic(http.ErrAbortHandler)
	}
}

// writeHead writes the status and headers of res, and returns the number of trailers that it announces.
func (x *exchange) writeHead(res *http.Response) int {
	x.editResponse(res)
	h := x.w.Header()
	for name, values := range res.Header {
		if own, ok := h[name]; ok {
			values = slices.Concat(own, values)
		}
		h[name] = values
	}
	if len(res.Trailer) > 0 {
		h.Add("Trailer", strings.Join(slices.Sorted(maps.Keys(res.Trailer)), ", "))
	}
	if x.unaryCall() && res.ContentLength < 0 {
		h["Content-Length"] = nil // or the server would add one
	}
	x.w.WriteHeader(res.StatusCode)
	return len(res.Trailer)
}

// unaryCall reports whether the response is one gRPC message, which is best sent together with its headers and trailers.
func (x *exchange) unaryCall() bool { return x.req.Frontend == core.GRPC && !x.duplex() }

// copyStream sends each part of a stream as soon as it is ready. It needs no buffer of its own.
func (x *exchange) copyStream(s *stream) error {
	defer x.beat.stop()
	if len(s.out) == 0 && !x.beat.sentHead() { // there is no first event to send the headers with
		if err := x.w.FlushError(); err != nil {
			return err
		}
	}
	s.relaying = true
	if s.hasComments() {
		x.beat.begin()
	}
	for {
		out, err := s.next()
		if errors.Is(err, io.EOF) {
			return x.beat.end()
		}
		if errors.Is(err, errIncomplete) {
			return cmp.Or(x.beat.end(), err)
		}
		if err == nil {
			err = x.beat.send(out)
		}
		if err != nil {
			return err
		}
	}
}

// copySize is the size of io.Copy's buffer. It matters for large tensors.
const copySize = 32 << 10

var copyBuffers = sync.Pool{New: func() any { return new([copySize]byte) }}

// copyBody copies a body to the client. If flush is set, it sends the headers and each read at once.
func (x *exchange) copyBody(body io.Reader, flush bool) (failed error) {
	buf := copyBuffers.Get().(*[copySize]byte)
	if flush {
		failed = x.w.FlushError()
	}
	for failed == nil {
		n, err := body.Read(buf[:])
		switch {
		case n > 0 && flush:
			failed = x.w.Send(buf[:n])
		case n > 0:
			_, failed = x.w.Write(buf[:n])
		}
		if failed == nil && errors.Is(err, io.EOF) {
			// After a failure the buffer is not reused, because an HTTP/2 server may still be reading it.
			copyBuffers.Put(buf)
			return nil
		}
		failed = cmp.Or(failed, err)
	}
	return failed
}

// relay1xx relays an informational response, unless the final response may have begun.
func (x *exchange) relay1xx(status int, fields http.Header) {
	x.headMu.Lock()
	defer x.headMu.Unlock()
	if x.final {
		return
	}
	h := x.w.Header()
	own := maps.Clone(h)
	clear(h)
	maps.Copy(h, fields)
	x.w.WriteHeader(status)
	clear(h)
	maps.Copy(h, own)
}

func (x *exchange) end1xx() {
	x.headMu.Lock()
	defer x.headMu.Unlock()
	x.final = true
}
