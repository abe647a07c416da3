package gateway

import (
	"bufio"
	"maps"
	"net"
	"net/http"

	"github.com/rhumb-lb/rhumb/regions/proxy"
)

// fate is what becomes of a response.
type fate uint8

const (
	deliver fate = iota // the client gets the response
	discard             // the request goes on
	hold                // the request goes on if it can; otherwise the client gets the response
)

// maxHeldBody bounds the body of a held response. A larger one is delivered.
const maxHeldBody = 1 << 20

// missFilter is a ResponseWriter that can withhold a response, so that the caller can send the request elsewhere.
type missFilter struct {
	http.ResponseWriter
	judge  func(status int, reason string) fate // reason is the Rhumb-Reason
	passed func()                               // called when a response is delivered; may be nil

	header http.Header
	status int // 0 until the response has started
	fate   fate
	held   []byte
}

func (w *missFilter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// Hijack keeps an aborted response from resetting the connection, unless the client gets that response.
func (w *missFilter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	if w.fate != deliver {
		return nil, nil, http.ErrNotSupported
	}
	return http.NewResponseController(w.ResponseWriter).Hijack()
}

// catchAbort must be deferred. It ends the panic that aborts a discarded response, so that the request can go on.
func (w *missFilter) catchAbort() {
	if w.fate != discard {
		return
	}
	if cause := recover(); cause != nil && cause != any(http.ErrAbortHandler) {
		panic(cause)
	}
}

func (w *missFilter) Header() http.Header {
	if w.status != 0 && w.fate == deliver {
		return w.ResponseWriter.Header() // for trailers
	}
	return w.header
}

func (w *missFilter) WriteHeader(status int) {
	if w.status != 0 || status < http.StatusOK {
		return
	}
	w.status = status
	w.fate = w.judge(status, w.header.Get(proxy.ReasonHeader))
	if w.fate == deliver {
		w.release()
	}
}

// release delivers the response as far as it has been written.
func (w *missFilter) release() {
	w.fate = deliver
	if w.passed != nil {
		w.passed()
	}
	maps.Copy(w.ResponseWriter.Header(), w.header)
	w.ResponseWriter.WriteHeader(w.status)
	if len(w.held) > 0 {
		_, _ = w.ResponseWriter.Write(w.held) // fails only if the client is gone
	}
	w.held = nil
}

func (w *missFilter) Write(p []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	if w.fate == hold && len(w.held)+len(p) > maxHeldBody {
		w.release()
	}
	switch w.fate {
	case deliver:
		return w.ResponseWriter.Write(p)
	case hold:
		w.held = append(w.held, p...)
	}
	return len(p), nil
}

func (w *missFilter) FlushError() error {
	w.WriteHeader(http.StatusOK)
	if w.fate != deliver {
		return nil
	}
	return http.NewResponseController(w.ResponseWriter).Flush()
}
