package proxy

import (
	"bytes"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/formats/keepalive"
	"github.com/rhumb-lb/rhumb/internal/formats/sse"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// heartbeat writes an event stream to the client, and keeps it from looking dead while it is silent.
//
// The response headers normally wait for the first event, so that a failure can still have its own status. A
// keep-alive sends them early. The request can be retried after that, but its failure is then an error event.
type heartbeat struct {
	x *exchange

	mu       sync.Mutex
	timer    *time.Timer
	accepted *http.Response // a pod's response whose headers a keep-alive may send
	since    time.Time      // when the stream was first accepted
	merged   keepalive.Stream
	headSent bool
	midEvent bool // the client has part of an event
	stopped  bool
	holdsEnd bool // the end marker is written but not flushed
}

// keepAliveStyle returns the form of keep-alives that the caller can read.
func (x *exchange) keepAliveStyle() keepalive.Style {
	switch {
	case x.streamsLines():
		return keepalive.InLines()
	case x.isSpilledIn() || x.wantsOffer():
		return keepalive.ToProxy()
	default:
		return keepalive.ToClient(x.in.URL.Path)
	}
}

// isComment reports whether a read from a stream has nothing but comments, or the spaces that stand for them among JSON
// lines.
func isComment(p []byte) bool {
	return len(p) > 0 && (p[0] == ':' && sse.Parse(p).Silent || len(bytes.TrimLeft(p, " ")) == 0)
}

// accept records that a destination has accepted the stream with res, or with nil that it has stopped waiting for
// that response's first event.
func (h *heartbeat) accept(res *http.Response) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.accepted = res
	h.startLocked()
}

// begin records that the response headers have been written.
func (h *heartbeat) begin() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.headSent = true
	h.startLocked()
}

func (h *heartbeat) startLocked() {
	h.merged.Style = h.x.keepAliveStyle()
	if every := h.x.limits.KeepAlive; h.timer == nil && every > 0 {
		h.since = time.Now()
		h.timer = time.AfterFunc(every, h.tick)
	}
}

// stop ends the keep-alives, and reports whether the response headers have been written. Nothing else may write to
// the client before it has returned.
func (h *heartbeat) stop() (headSent bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.stopped = true
	h.holdsEnd = false
	if h.timer != nil {
		h.timer.Stop()
	}
	return h.headSent
}

// sentHead reports whether the response headers have been written.
func (h *heartbeat) sentHead() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.headSent
}

// tick sends a keep-alive if the stream has been silent for long enough, or the end marker that has been held.
func (h *heartbeat) tick() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.holdsEnd {
		_ = h.x.w.FlushError() // the Writer records any error
	}
	if h.stopped {
		return
	}
	if h.headSent {
		h.since = h.x.w.LastWrite()
	}
	left := h.x.limits.KeepAlive - time.Since(h.since)
	if left <= 0 {
		left = h.x.limits.KeepAlive
		if h.readyLocked() {
			_ = h.writeLocked(h.merged.Ping()) // the Writer records any error
		}
	}
	h.timer.Reset(left)
}

// ping passes on a destination's comment. One with a blank line stays a comment, as the client would have got it from
// the pod. Any other is a keep-alive of the kind that another proxy sends.
func (h *heartbeat) ping(comment []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case !h.readyLocked():
	case endsEvent(comment):
		_ = h.writeLocked(h.merged.Events([]byte(keepalive.Comment))) // the Writer records any error
	default:
		_ = h.writeLocked(h.merged.Ping())
	}
}

// comment sends a comment to a peer, and reports false if the response is not an accepted event stream.
func (h *heartbeat) comment(queue string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.x.streamsLines() && h.readyLocked() {
		_ = h.writeLocked([]byte(queue)) // the Writer records any error
	}
	return h.headSent
}

// endsEvent reports whether p ends with a blank line.
func endsEvent(p []byte) bool {
	return bytes.HasSuffix(p, []byte("\n\n")) || bytes.HasSuffix(p, []byte("\r\n\r\n"))
}

// readyLocked reports whether a keep-alive may be sent: the stream is accepted and between two events. It writes the
// response headers if they are due.
func (h *heartbeat) readyLocked() bool {
	if h.stopped {
		return false
	}
	if !h.headSent && h.accepted != nil {
		head := http.Response{StatusCode: h.accepted.StatusCode, Header: h.accepted.Header.Clone()}
		head.Header.Del("Content-Length")
		h.x.end1xx()
		h.x.writeHead(&head)
		h.headSent = true
	}
	return h.headSent && !h.midEvent
}

// send sends events.
func (h *heartbeat) send(out []byte) error {
	if len(out) == 0 {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.midEvent = !endsEvent(out)
	if h.midEvent && h.x.streamsLines() {
		h.midEvent = out[len(out)-1] != '\n'
	}
	out = h.merged.Events(out)
	if h.stopped && h.x.in.ProtoMajor == 1 {
		if i := bytes.LastIndex(out, []byte("[DONE]")); i >= 0 {
			return h.holdEndLocked(out, bytes.LastIndexByte(out[:i], '\n')+1)
		}
	}
	return h.writeLocked(out)
}

// maxEndHold is how long the end marker waits for a pod that keeps its response open.
const maxEndHold = 50 * time.Millisecond

// holdEndLocked sends the events of out, and leaves the end marker at out[marker:] to be sent with the response's last
// chunk. openai-go stops reading at the marker, and closes an HTTP/1.1 connection unless that chunk came with it.
func (h *heartbeat) holdEndLocked(out []byte, marker int) error {
	if err := h.writeLocked(out[:marker]); err != nil {
		return err
	}
	h.holdsEnd = true
	if h.timer == nil {
		h.timer = time.AfterFunc(maxEndHold, h.tick)
	} else {
		h.timer.Reset(maxEndHold)
	}
	_, err := h.x.w.Write(out[marker:])
	return err
}

// end stops the keep-alives after the last event, and completes any event that they have begun.
func (h *heartbeat) end() error {
	h.stop()
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.writeLocked(h.merged.End())
}

// writeLocked sends a large event in parts, so that a slow client has the stall timeout for each.
func (h *heartbeat) writeLocked(out []byte) (err error) {
	for len(out) > 0 && err == nil {
		n := min(len(out), copySize)
		err = h.x.w.Send(out[:n])
		out = out[n:]
	}
	return err
}

// failInStream reports a failure to a client that has had only headers and keep-alives, and aborts the response.
func (x *exchange) failInStream(message string) {
	_ = x.beat.send(x.stream.Interrupt(message + x.killsNote())) // the Writer records any error
	x.abort()
}

// errorMessage returns the message of a response that is not the expected stream.
func errorMessage(res *http.Response) string {
	body, _ := io.ReadAll(io.LimitReader(res.Body, maxRefusal)) // a partial body still helps
	if podErr := resume.ParsePodError(body); podErr != nil {
		return podErr.Text
	}
	return "the pod responded with status " + http.StatusText(res.StatusCode) + " instead of a stream"
}
