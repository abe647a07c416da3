package http1

import (
	"io"
	"net/http"
	"net/textproto"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/rhumb-lb/rhumb/internal/transport/heads"
)

const (
	// holdSize is the most body bytes that a response holds back until it is flushed.
	holdSize = 4 << 10
	// maxDiscard is the most of an unread request body that is discarded to keep a connection open.
	maxDiscard = 256 << 10
)

// buffers holds output buffers. A response has one only between a write and the next flush, so a
// stream that waits for its next token has none.
var buffers = sync.Pool{New: func() any { return new(make([]byte, 0, 2*holdSize)) }}

// response is the [http.ResponseWriter] of a plain request.
type response struct {
	conn   *serverConn
	header http.Header
	status int // 0 until WriteHeader

	out *[]byte // output that has not been sent, or nil
	// open is the offset in out after the header fields while the framing fields and the blank line are
	// still missing, and 0 otherwise. The body follows there.
	open     int
	length   int64 // declared length of the body, or -1
	written  int64 // bytes of the body
	trailers []string
	typed    bool // the handler has set Content-Type, or has disabled its detection
	chunked  bool
	duplex   bool  // the handler reads the request's body after it has responded
	closes   bool  // the connection is closed after this response
	err      error // first write error
}

func (w *response) Header() http.Header { return w.header }

// SetReadDeadline and SetWriteDeadline serve [http.ResponseController].
func (w *response) SetReadDeadline(t time.Time) error  { return w.conn.socket.SetReadDeadline(t) }
func (w *response) SetWriteDeadline(t time.Time) error { return w.conn.socket.SetWriteDeadline(t) }

// EnableFullDuplex serves [http.ResponseController]. The head is then sent without waiting for the request's body.
func (w *response) EnableFullDuplex() error {
	w.duplex = true
	return nil
}

func (w *response) buffer() []byte {
	if w.out == nil {
		w.out = buffers.Get().(*[]byte)
	}
	return *w.out
}

func (w *response) WriteHeader(status int) {
	if w.status != 0 {
		return
	}
	b := strconv.AppendInt(append(w.buffer(), "HTTP/1.1 "...), int64(status), 10)
	b = append(append(append(b, ' '), http.StatusText(status)...), "\r\n"...)
	length, dated, typed, closes := int64(-1), false, false, false
	for name, values := range w.header {
		switch name {
		case "Content-Length":
			if n, err := strconv.ParseUint(heads.Get(w.header, name), 10, 63); err == nil {
				length = int64(n)
			}
			continue
		case "Connection":
			closes = asksToClose(w.header)
			continue
		case "Transfer-Encoding":
			continue
		case "Date":
			dated = true
		case "Content-Type", "Content-Encoding":
			typed = true
		}
		b = appendField(b, name, values...)
	}
	if status < http.StatusOK {
		b = append(b, "\r\n"...)
		*w.out = b
		w.send()
		return
	}
	if !dated {
		b = appendField(b, "Date", w.conn.date.text(time.Now()))
	}
	*w.out, w.open, w.trailers = b, len(b), w.header["Trailer"]
	w.status, w.length, w.typed, w.closes = status, length, typed, closes
}

func (w *response) hasBody() bool {
	return w.status != http.StatusNoContent && w.status != http.StatusNotModified
}

func (w *response) Write(p []byte) (int, error) {
	switch w.WriteHeader(http.StatusOK); {
	case w.err != nil || len(p) == 0:
		return 0, w.err
	case !w.hasBody():
		return 0, http.ErrBodyNotAllowed
	case w.length >= 0 && w.written+int64(len(p)) > w.length:
		return 0, http.ErrContentLength
	}
	w.written += int64(len(p))
	b := w.buffer()
	if w.chunked {
		b = append(append(appendChunkSize(b, len(p)), p...), "\r\n"...)
	} else {
		b = append(b, p...)
	}
	if *w.out = b; len(b)-w.open > holdSize && w.FlushError() != nil {
		return 0, w.err
	}
	return len(p), nil
}

func appendChunkSize(b []byte, n int) []byte {
	return append(strconv.AppendInt(b, int64(n), 16), "\r\n"...)
}

// FlushError sends the head and the body so far.
func (w *response) FlushError() error {
	w.WriteHeader(http.StatusOK)
	w.endHead()
	w.send()
	return w.err
}

// Flush implements [http.Flusher].
func (w *response) Flush() { _ = w.FlushError() }

// endHead chooses the framing and completes the head, unless that has been done.
func (w *response) endHead() {
	if w.open == 0 {
		return
	}
	c, body := w.conn, (*w.out)[w.open:]
	w.closes = w.closes || c.request.Close || c.server.stopping.Load() || c.body.left > maxDiscard
	if !w.closes && !w.duplex && c.body.left > 0 {
		_, err := io.Copy(io.Discard, (*requestBody)(c))
		w.closes = err != nil
	}
	b := make([]byte, 0, 160)
	if !w.typed && len(body) > 0 {
		b = appendField(b, "Content-Type", http.DetectContentType(body))
	}
	if w.closes {
		b = append(b, "Connection: close\r\n"...)
	}
	switch {
	case !w.hasBody():
	case w.length >= 0:
		b = appendLength(b, w.length)
	default:
		b, w.chunked = append(b, "Transfer-Encoding: chunked\r\n"...), true
	}
	if b = append(b, "\r\n"...); w.chunked && len(body) > 0 {
		b, *w.out = appendChunkSize(b, len(body)), append(*w.out, "\r\n"...)
	}
	*w.out, w.open = slices.Insert(*w.out, w.open, b...), 0
}

// send writes the buffer to the connection and releases it.
func (w *response) send() {
	if w.out == nil {
		return
	}
	if w.err == nil && len(*w.out) > 0 {
		if _, w.err = w.conn.socket.Write(*w.out); w.err != nil {
			w.conn.cancel()
		}
	}
	*w.out = (*w.out)[:0]
	buffers.Put(w.out)
	w.out = nil
}

// finish completes the response after the handler has returned. It reports whether the connection can
// be reused.
func (w *response) finish() bool {
	w.WriteHeader(http.StatusOK)
	var trailers []byte
	if w.length < 0 {
		if trailers = w.trailerFields(); w.open > 0 && trailers == nil && w.trailers == nil {
			w.length = w.written
		}
	}
	if w.endHead(); w.chunked {
		b := append(w.buffer(), "0\r\n"...)
		*w.out = append(append(b, trailers...), "\r\n"...)
	}
	w.send()
	w.closes = w.closes || w.conn.body.left > 0 // only a duplex handler can leave some of the body
	return w.err == nil && !w.closes && (w.written >= w.length || !w.hasBody())
}

// trailerFields returns the lines of the trailers: those that the head announced, and those that the
// handler marked with [http.TrailerPrefix].
func (w *response) trailerFields() (b []byte) {
	for _, list := range w.trailers {
		for name := range strings.SplitSeq(list, ",") {
			if name = http.CanonicalHeaderKey(textproto.TrimString(name)); httpguts.ValidTrailerHeader(name) {
				b = appendField(b, name, w.header[name]...)
			}
		}
	}
	for name, values := range w.header {
		if name, ok := strings.CutPrefix(name, http.TrailerPrefix); ok {
			b = appendField(b, name, values...)
		}
	}
	return b
}

// dateCache formats the Date header at most once per second.
type dateCache struct {
	second    int64
	formatted string
}

func (d *dateCache) text(now time.Time) string {
	if d.formatted == "" || now.Unix() != d.second {
		d.second, d.formatted = now.Unix(), now.UTC().Format(http.TimeFormat)
	}
	return d.formatted
}
