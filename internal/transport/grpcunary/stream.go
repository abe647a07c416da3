package grpcunary

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"strconv"
	"time"

	"golang.org/x/net/http2"

	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/transport/http1"
)

var (
	errMalformed = errors.New("the HTTP/2 response is malformed, or its headers are too large")
	errNoRoom    = errors.New("the connection cannot take the stream, of which nothing was sent")
	errClosed    = errors.New("the response body is closed")
)

// stream is one call, and the body of its response. The connection's lock guards it. The methods that handle
// frames accept a nil stream.
type stream struct {
	conn  *conn
	ctx   context.Context //nolint:containedctx // a stream is one request
	wake  chan struct{}   // signals a change; capacity 1
	dials bool            // the connection was opened for this stream

	id      uint32 // 0 until the headers are queued
	window  int    // bytes that may be sent
	sent    bool   // the whole request is queued
	res     http.Response
	unread  bytes.Buffer
	unacked int // bytes received since the last update of the stream's window
	trailer http.Header
	err     error // ended the stream; io.EOF if the response is complete
}

// exchange sends the request and waits for the headers of the response.
func (s *stream) exchange(r *http.Request, trace http1.Trace) error {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	err := s.openLocked(r, trace)
	if err != nil {
		return err
	}
	err = s.sendLocked(r.Body, int(r.ContentLength))
	if err != nil || s.sent {
		trace.WroteRequest(err)
	}
	for err == nil && s.res.Header == nil && s.err == nil {
		err = s.waitLocked(s.wake)
	}
	if err != nil {
		return err
	}
	if s.res.Header == nil {
		return s.err
	}
	trace.GotFirstByte()
	return nil
}

// waitLocked releases the lock until it receives from event or the request's context ends.
func (s *stream) waitLocked(event <-chan struct{}) error {
	s.conn.mu.Unlock()
	defer s.conn.mu.Lock()
	select {
	case <-event:
		return nil
	case <-s.ctx.Done():
		return context.Cause(s.ctx)
	}
}

// awaitRoomLocked waits until there may be room to send.
func (s *stream) awaitRoomLocked() error {
	s.conn.waiting[s] = struct{}{}
	defer delete(s.conn.waiting, s)
	return s.waitLocked(s.wake)
}

// openLocked waits for the connection, and queues the request's headers. Only one stream is opened before the
// server's settings have told how many it allows.
func (s *stream) openLocked(r *http.Request, trace http1.Trace) (err error) {
	c := s.conn
	if c.socket == nil {
		err = s.waitLocked(c.dialed)
	}
	for err == nil && c.err == nil && (len(c.out) >= maxQueued || !s.dials && !c.settled) {
		err = s.awaitRoomLocked()
	}
	switch {
	case err != nil:
		return err
	case !s.dials && c.settled && (c.goneAway || c.err != nil || c.reserved > c.maxStreams):
		s.endLocked(errNoRoom)
		return errNoRoom
	case c.goneAway:
		return ErrRefused
	case c.err != nil:
		return c.err
	}
	s.id, s.window = c.nextID, c.streamWindow
	c.nextID, c.streams[s.id] = s.id+2, s
	trace.GotConn(nil, s.id > 1) // the connection's byte count would say nothing about this request
	head := make([]byte, 0, 512)
	if s.id == 1 {
		head = append(head, 0x20) // empties HPACK's table, so that the server's limit on it does not matter
	}
	c.queueLocked(http2.FrameHeaders, http2.FlagHeadersEndHeaders, s.id, appendHead(head, r))
	return nil
}

// sendLocked queues the request's body as flow control allows, unless the stream ends first.
func (s *stream) sendLocked(body io.Reader, left int) error {
	for c := s.conn; !s.sent && s.err == nil; {
		n := max(0, min(left, maxFrame, s.window, c.window))
		if left > 0 && (n == 0 || len(c.out) >= maxQueued) {
			if err := s.awaitRoomLocked(); err != nil {
				return err
			}
			continue
		}
		var flags http2.Flags
		if n == left {
			flags = http2.FlagDataEndStream
		}
		before := len(c.out)
		c.queueHeaderLocked(http2.FrameData, flags, s.id, n)
		c.out = slices.Grow(c.out, n)[:len(c.out)+n]
		if _, err := io.ReadFull(body, c.out[len(c.out)-n:]); err != nil {
			c.out = c.out[:before]
			return err
		}
		s.sent, left, s.window, c.window = n == left, left-n, s.window-n, c.window-n
	}
	return nil
}

// headersLocked handles the headers or the trailers of the response.
func (s *stream) headersLocked(f *http2.MetaHeadersFrame) {
	if s == nil {
		return
	}
	fields := f.RegularFields()
	h, values := make(http.Header, len(fields)), make([]string, len(fields)) // one allocation for all values
	for i, field := range fields {
		name := http.CanonicalHeaderKey(field.Name)
		if values[i] = field.Value; h[name] == nil {
			h[name] = values[i : i+1 : i+1]
		} else {
			h[name] = append(h[name], field.Value)
		}
	}
	status, _ := strconv.Atoi(f.PseudoValue("status"))
	switch trailers := s.res.Header != nil; {
	case f.Truncated, trailers && !f.StreamEnded(), !trailers && (status < 100 || status > 999 || status < 200 && f.StreamEnded()):
		s.resetLocked(http2.ErrCodeProtocol, errMalformed)
		return
	case trailers:
		s.trailer = h
	case status >= http.StatusOK: // gRPC has no use for informational responses
		s.res = http.Response{StatusCode: status, Proto: "HTTP/2.0", ProtoMajor: 2, Header: h, ContentLength: -1}
		if f.StreamEnded() {
			s.res.ContentLength = 0
		}
	}
	s.receivedLocked(f.StreamEnded())
}

func (s *stream) dataLocked(f *http2.DataFrame) {
	if s == nil {
		return
	}
	if s.unacked += int(f.Length); s.res.Header == nil || s.unacked > streamWindow {
		s.resetLocked(http2.ErrCodeProtocol, errMalformed)
		return
	}
	s.unread.Write(f.Data())
	s.receivedLocked(f.StreamEnded())
}

func (s *stream) receivedLocked(last bool) {
	switch {
	case last && s.sent:
		s.endLocked(io.EOF)
	case last: // the server does not want the rest of the request
		s.resetLocked(http2.ErrCodeCancel, io.EOF)
	default:
		wakeup.Notify(s.wake)
	}
}

// refuseLocked ends a stream that the server claims not to have processed.
func (s *stream) refuseLocked() {
	if s != nil && s.res.Header != nil {
		s.endLocked(errMalformed)
	}
	s.endLocked(ErrRefused)
}

// resetLocked ends the stream and tells the server.
func (s *stream) resetLocked(code http2.ErrCode, err error) {
	if s != nil && s.err == nil && s.id != 0 {
		s.conn.queueNumberLocked(http2.FrameRSTStream, s.id, uint32(code))
	}
	s.endLocked(err)
}

// endLocked gives up the stream's place on the connection, unless it has already ended.
func (s *stream) endLocked(err error) {
	if s == nil || s.err != nil {
		return
	}
	c := s.conn
	s.err = err
	wakeup.Notify(s.wake)
	delete(c.streams, s.id)
	if c.reserved--; c.reserved > 0 {
		return
	}
	if c.idleSince = time.Now(); c.retired {
		c.failLocked(errUnused)
	}
}

// Read returns io.EOF together with the last bytes, and then sets the response's trailers.
func (s *stream) Read(p []byte) (int, error) {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		n, _ := s.unread.Read(p)
		if read := s.unacked - s.unread.Len(); read >= streamWindow/4 && s.err == nil {
			c.queueNumberLocked(http2.FrameWindowUpdate, s.id, uint32(read))
			s.unacked -= read
		}
		if s.unread.Len() == 0 && s.err != nil {
			s.res.Trailer = s.trailer
			return n, s.err
		}
		if n > 0 || len(p) == 0 {
			return n, nil
		}
		if err := s.waitLocked(s.wake); err != nil {
			s.resetLocked(http2.ErrCodeCancel, err)
		}
	}
}

// Close cancels the call, unless its response is complete. It may interrupt Read.
func (s *stream) Close() error {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	s.resetLocked(http2.ErrCodeCancel, errClosed)
	return nil
}
