package client

import (
	"net/http"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/transport/deadlines"
	"github.com/rhumb-lb/rhumb/internal/transport/sock"
)

// writeStep is the number of bytes that a client must accept to restart the
// stall timeout, so that a byte-at-a-time client cannot keep resetting it.
const writeStep = 1 << 10

// Writer writes a response under a rolling deadline and records the first write error. The
// deadline is set only during a write, because over HTTP/2 its expiry resets even an idle
// stream. Time between writes does not count.
type Writer struct {
	http.ResponseWriter
	ctl   http.ResponseController
	timer deadlines.Setter // sets the deadlines that ctl would
	stall time.Duration
	Begun bool // the response headers were written

	err     atomic.Pointer[error] // first write error
	blocked atomic.Int64          // the total time of all writes

	due   int           // bytes left to write before the time allowance is renewed
	wait  time.Duration // time left for those bytes
	since time.Time     // start of the current write
}

// NewWriter returns a Writer. stall is how long the client may take to accept each KiB.
func NewWriter(w http.ResponseWriter, stall time.Duration) *Writer {
	return &Writer{ResponseWriter: w, ctl: *http.NewResponseController(w), timer: deadlines.Of(w), stall: stall}
}

// Control returns the controller of the underlying writer.
func (w *Writer) Control() *http.ResponseController { return &w.ctl }

// Unwrap lets http.ResponseController reach the server's writer.
func (w *Writer) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// WriteHeader implements http.ResponseWriter. A 1xx status does not start the response.
func (w *Writer) WriteHeader(status int) {
	if status >= http.StatusOK { // buffered until the next write or flush
		w.Begun = true
		w.ResponseWriter.WriteHeader(status)
		return
	}
	w.Extend()
	w.ResponseWriter.WriteHeader(status)
	w.Lift()
}

// maxWrite is the most bytes that are written under one deadline, so that a slow but steady reader can meet it.
const maxWrite = 32 << 10

// Write writes a part of the body.
func (w *Writer) Write(p []byte) (written int, err error) {
	for more := true; more; more = written < len(p) && err == nil {
		w.Extend()
		var n int
		n, err = w.ResponseWriter.Write(p[written:min(written+maxWrite, len(p))])
		written, w.due = written+n, w.due-n
		w.Lift()
	}
	w.recordError(err)
	return written, err
}

// FlushError sends buffered data to the client.
func (w *Writer) FlushError() error {
	w.Extend()
	err := w.ctl.Flush()
	w.Lift()
	w.recordError(err)
	return err
}

// Send writes a part of the body and flushes it.
func (w *Writer) Send(p []byte) error {
	if len(p) > maxWrite {
		if _, err := w.Write(p); err != nil {
			return err
		}
		return w.FlushError()
	}
	w.Extend()
	n, err := w.ResponseWriter.Write(p)
	if w.due -= n; err == nil {
		err = w.ctl.Flush()
	}
	w.Lift()
	w.recordError(err)
	return err
}

func (w *Writer) recordError(err error) {
	if err != nil {
		w.err.CompareAndSwap(nil, new(err))
	}
}

// Failed returns the first write error, or nil. It may be called during a write.
func (w *Writer) Failed() error {
	if err := w.err.Load(); err != nil {
		return *err
	}
	return nil
}

// Blocked returns how long the finished writes have waited for the client. It may be called during a write.
func (w *Writer) Blocked() time.Duration { return time.Duration(w.blocked.Load()) }

// LastWrite returns when the latest write began.
func (w *Writer) LastWrite() time.Time { return w.since }

// Extend sets the deadline for the next write, if the underlying writer supports deadlines.
func (w *Writer) Extend() {
	if w.due <= 0 {
		w.due, w.wait = writeStep, w.stall
	}
	w.since = time.Now()
	_ = w.timer.SetWriteDeadline(w.since.Add(w.wait))
}

// Lift clears the write deadline.
func (w *Writer) Lift() {
	took := time.Since(w.since)
	w.wait -= took
	w.blocked.Add(int64(took))
	_ = w.timer.SetWriteDeadline(time.Time{})
}

// Reset aborts the connection with a TCP reset. An HTTP/1.0 client reads until the connection
// closes, so only a reset shows that the response is incomplete (RFC 9112 section 8).
func (w *Writer) Reset() {
	conn, _, err := w.ctl.Hijack()
	if err != nil {
		return // the server will close it
	}
	// Bypass TLS, whose close_notify would look like a clean end.
	if tcp, ok := sock.Find[interface{ SetLinger(int) error }](conn); ok {
		_ = tcp.SetLinger(0)
	}
	_ = conn.Close()
}
