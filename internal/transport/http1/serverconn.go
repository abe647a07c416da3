package http1

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/transport/sock"
)

const (
	// watchAfter is how long after the end of a request's body the server starts to watch for a
	// disconnect. Watching takes a goroutine and system calls, which short requests thus avoid.
	watchAfter = 20 * time.Millisecond
	// lingerFor is how long the server discards input before it closes a connection on which the client
	// is still sending, and lingerPause the longest pause in that input. Closing at once would reset the
	// connection and lose the response, which many clients read only after their upload. The values are NGINX's.
	lingerFor, lingerPause = 30 * time.Second, 5 * time.Second
	lingerAfterTimeout     = 500 * time.Millisecond
)

// serverConn is a client's connection, and the body of its current request.
type serverConn struct {
	server   *Server
	conn     net.Conn
	socket   net.Conn // conn without the wrappers that matter only for closing it
	fallback *handoff
	in       input
	cancel   context.CancelFunc
	// busy is false while the connection waits for a request. Whoever sets it owns the connection: either
	// serve, for the next request, or closeIfIdle.
	busy atomic.Bool

	request  *http.Request
	blank    http.Request // the request before a head is read into it
	body     sizedBody
	bodyErr  error // ended the body; io.EOF if it is complete
	response response
	date     dateCache

	watcher *time.Timer   // runs watch
	armed   bool          // watcher was started for this request
	ending  atomic.Bool   // watch is being interrupted
	watched chan struct{} // receives a value when the watch ends
}

// serve serves requests until the connection is closed or passed to net/http.
func (c *serverConn) serve() {
	s := c.server.HTTP
	c.open()
	defer c.cancel()
	c.setState(http.StateNew)
	headBy := deadline(s.ReadHeaderTimeout) // only the first request's time runs from before its first byte
	for until := headBy; c.await(until); until, headBy = deadline(s.IdleTimeout), (time.Time{}) {
		if !c.readHead(headBy) {
			return
		}
		c.setState(http.StateActive)
		if !c.handle() {
			break
		}
		c.clearRequest()
		c.setState(http.StateIdle)
		c.busy.Store(false)
	}
	_ = c.conn.Close()
	c.setState(http.StateClosed)
}

// open prepares the connection and its request. It is apart from serve, whose frame every open stream holds.
func (c *serverConn) open() {
	s := c.server.HTTP
	ctx := context.WithValue(context.Background(), http.ServerContextKey, s)
	if s.ConnContext != nil {
		ctx = s.ConnContext(ctx, c.conn)
	}
	ctx, c.cancel = context.WithCancel(ctx)
	c.socket = sock.Direct(c.conn)
	c.in.conn, c.watched, c.response.header = c.socket, make(chan struct{}, 1), http.Header{}
	// RemoteAddr must precede the first read from the socket, because it may consume a PROXY header.
	c.request = (&http.Request{URL: new(url.URL), Header: http.Header{}, RemoteAddr: c.conn.RemoteAddr().String()}).WithContext(ctx)
	if tls, ok := c.conn.(secure); ok {
		c.request.TLS = new(tls.ConnectionState())
	}
	c.blank = *c.request
}

// readHead reads a head in the plain form. Otherwise it passes the connection to net/http, and returns false.
func (c *serverConn) readHead(by time.Time) bool {
	head := c.in.head()
	if !parseRequest(head, c.request) {
		if strings.HasPrefix(head, "PRI * HTTP/2.0") {
			sock.Coalesce(c.conn)
		}
		c.fallback.pass(replay(c.conn, c.in, by))
		return false
	}
	c.in.discard(len(head))
	return true
}

// clearRequest undoes what the parser and the handler have done to the request, and to the response's header. Inlined, it
// would enlarge the frame of serve.
//
//go:noinline
func (c *serverConn) clearRequest() {
	c.blank.Header, c.response.header = reuse(c.blank.Header), reuse(c.response.header)
	*c.request, *c.blank.URL = c.blank, url.URL{}
}

// reuse returns an empty header. It drops a large one, whose memory an idle connection would hold.
func reuse(h http.Header) http.Header {
	if len(h) > 32 {
		return http.Header{}
	}
	clear(h)
	return h
}

func (c *serverConn) setState(to http.ConnState) {
	if hook := c.server.HTTP.ConnState; hook != nil {
		hook(c.conn, to)
	}
}

// deadline returns the time after d, or the zero time if d is not positive.
func deadline(d time.Duration) time.Time {
	if d <= 0 {
		return time.Time{}
	}
	return time.Now().Add(d)
}

// await waits for the first bytes of a request. It returns false if the connection is to be closed.
func (c *serverConn) await(until time.Time) bool {
	if c.server.stopping.Load() {
		return false
	}
	_ = c.socket.SetReadDeadline(until)
	err := c.in.fill()
	if c.response.status != 0 && bytes.HasPrefix(c.in.unread(), []byte("\r\n")) {
		c.in.discard(2) // some clients end a body with a blank line (RFC 9112 section 2.2)
		err = c.in.fill()
	}
	_ = c.socket.SetDeadline(time.Time{})
	return err == nil && c.busy.CompareAndSwap(false, true)
}

func (c *serverConn) closeIfIdle() {
	if c.busy.CompareAndSwap(false, true) {
		_ = c.conn.Close()
	}
}

// handle runs the handler and completes the response. It reports whether the connection can be reused.
func (c *serverConn) handle() (reusable bool) {
	defer func() {
		c.stopWatching()
		if p := recover(); p != nil && p != http.ErrAbortHandler && c.server.HTTP.ErrorLog != nil { //nolint:errorlint // net/http also compares the panic value itself
			c.server.HTTP.ErrorLog.Printf("panic serving %v: %v\n%s", c.conn.RemoteAddr(), p, debug.Stack())
		}
	}()
	r := c.request
	c.response = response{conn: c, header: c.response.header}
	c.body, c.bodyErr, r.Body = sizedBody{&c.in, r.ContentLength}, nil, (*requestBody)(c)
	if r.ContentLength == 0 {
		r.Body = http.NoBody
		c.bodyEnded(io.EOF)
	}
	c.server.HTTP.Handler.ServeHTTP(&c.response, r)
	reusable = c.response.finish()
	if c.body.left > 0 {
		c.linger()
	}
	return reusable && r.Context().Err() == nil
}

// linger discards the rest of a request that has its response. The connection counts as idle, so a limit may close it.
func (c *serverConn) linger() {
	_ = sock.CloseWrite(c.conn)
	c.setState(http.StateIdle)
	c.busy.Store(false)
	total := lingerFor
	if c.bodyErr != nil { // the client has already had its time
		total = lingerAfterTimeout
	}
	for end := time.Now().Add(total); time.Now().Before(end) && !c.server.stopping.Load(); c.in.discard(len(c.in.unread())) {
		_ = c.socket.SetReadDeadline(time.Now().Add(min(lingerPause, time.Until(end))))
		if c.in.fill() != nil {
			return
		}
	}
}

// requestBody is the body of a connection's current request. Only the handler's goroutine may read it.
type requestBody serverConn

func (b *requestBody) Read(p []byte) (int, error) {
	if b.bodyErr != nil {
		return 0, b.bodyErr
	}
	n, err := b.body.Read(p)
	if err != nil {
		(*serverConn)(b).bodyEnded(err)
	}
	return n, err
}

func (*requestBody) Close() error { return nil }

// bodyEnded cancels the request if its body failed, and otherwise schedules the watch for a disconnect.
func (c *serverConn) bodyEnded(err error) {
	if c.bodyErr = err; !errors.Is(err, io.EOF) {
		c.cancel()
		return
	}
	_ = c.socket.SetReadDeadline(time.Time{})
	if c.armed = true; c.watcher == nil {
		c.watcher = time.AfterFunc(watchAfter, c.watch)
	} else {
		c.watcher.Reset(watchAfter)
	}
}

// watch cancels the request if the client disconnects. A pipelined request ends the watch.
func (c *serverConn) watch() {
	if !sock.Park(c.conn, c.in.fill, c.awaitInput) {
		c.awaitInput()
	}
}

func (c *serverConn) awaitInput() {
	if c.in.fill() != nil && !c.ending.Load() {
		c.cancel()
	}
	c.watched <- struct{}{}
}

func (c *serverConn) stopWatching() {
	if c.armed && !c.watcher.Stop() {
		c.ending.Store(true)
		_ = c.socket.SetReadDeadline(time.Unix(1, 0))
		<-c.watched
		c.ending.Store(false)
	}
	c.armed = false
}
