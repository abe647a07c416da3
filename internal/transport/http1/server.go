package http1

import (
	"cmp"
	"context"
	"crypto/tls"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/transport/heads"
	"github.com/rhumb-lb/rhumb/internal/transport/sock"
)

// Server serves plain HTTP/1.1 requests itself. At the first other request on a connection, it passes
// that connection to HTTP for good, with the check of package heads. Apart from that check and TLS, the
// wrappers of a connection must not change its bytes.
//
// A handler sees three differences from net/http. The request, its headers and the ResponseWriter are
// reused after it returns. The request's context ends only when the connection does. A disconnect is
// noticed only once the request has run for watchAfter.
type Server struct {
	// HTTP supplies the handler, the hooks ConnState and ConnContext, ErrorLog, ReadHeaderTimeout and
	// IdleTimeout.
	HTTP *http.Server

	stopping atomic.Bool
	mu       sync.Mutex
	conns    map[*serverConn]struct{} // guarded by mu
	serving  sync.WaitGroup           // counts conns; Add is called under mu, and only until stopping
}

// Serve is like [http.Server.Serve].
func (s *Server) Serve(l net.Listener) error {
	to := &handoff{Listener: l, conns: make(chan net.Conn), errs: make(chan error), closed: make(chan struct{})}
	go s.accept(to)
	return s.HTTP.Serve(to)
}

// accept accepts connections until the listener is closed. It passes errors to net/http, which either
// waits before the next Accept or closes the listener.
func (s *Server) accept(to *handoff) {
	for {
		nc, err := to.Listener.Accept()
		switch _, negotiates := nc.(*tls.Conn); {
		case err != nil:
			select {
			case to.errs <- err:
			case <-to.closed:
				return
			}
		case negotiates: // net/http needs this very type to speak HTTP/2
			sock.Coalesce(nc)
			to.pass(nc)
		default:
			s.start(&serverConn{server: s, conn: heads.Unchecked(nc), fallback: to})
		}
	}
}

func (s *Server) start(c *serverConn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopping.Load() {
		_ = c.conn.Close()
		return
	}
	if s.conns == nil {
		s.conns = map[*serverConn]struct{}{}
	}
	s.conns[c] = struct{}{}
	s.serving.Go(func() {
		c.serve()
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.conns, c)
	})
}

// Shutdown is like [http.Server.Shutdown].
func (s *Server) Shutdown(ctx context.Context) error {
	s.stop((*serverConn).closeIfIdle)
	done := make(chan struct{})
	go func() {
		s.serving.Wait()
		close(done)
	}()
	err := s.HTTP.Shutdown(ctx)
	select {
	case <-done:
		return err
	case <-ctx.Done():
		return cmp.Or(err, ctx.Err())
	}
}

// Close is like [http.Server.Close].
func (s *Server) Close() error {
	err := s.HTTP.Close()
	s.stop(func(c *serverConn) { _ = c.conn.Close() })
	return err
}

// stop refuses further connections and calls end for each open one. It does so without the lock,
// because closing a TLS connection writes to the client.
func (s *Server) stop(end func(*serverConn)) {
	s.mu.Lock()
	s.stopping.Store(true)
	conns := slices.Collect(maps.Keys(s.conns))
	s.mu.Unlock()
	for _, c := range conns {
		end(c)
	}
}

// handoff is the listener from which net/http receives connections.
type handoff struct {
	net.Listener
	conns   chan net.Conn
	errs    chan error
	closed  chan struct{}
	closing sync.Once
}

func (h *handoff) Accept() (net.Conn, error) {
	select {
	case c := <-h.conns:
		return c, nil
	case err := <-h.errs:
		return nil, err
	case <-h.closed:
		return nil, net.ErrClosed
	}
}

func (h *handoff) Close() error {
	h.closing.Do(func() { close(h.closed) })
	return h.Listener.Close()
}

func (h *handoff) pass(c net.Conn) {
	select {
	case h.conns <- c:
	case <-h.closed:
		_ = c.Close()
	}
}

// secure is a TLS connection that has completed its handshake.
type secure interface{ ConnectionState() tls.ConnectionState }

// wrapper is a connection on top of another.
type wrapper interface {
	net.Conn
	NetConn() net.Conn
	CloseWrite() error
}

// replay returns a checked connection that reads c through in. The head that is unread there must be
// complete by headBy, unless that is zero.
func replay(c net.Conn, in input, headBy time.Time) net.Conn {
	in.conn = c // so that the wrappers see the reads
	r := heads.Check(&replayConn{Conn: c, in: in, headBy: headBy})
	if s, ok := c.(secure); ok {
		return struct {
			wrapper
			secure
		}{r.(wrapper), s}
	}
	return r
}

type replayConn struct {
	net.Conn
	in     input
	headBy time.Time // zero once the first head has been read
}

// SetReadDeadline keeps net/http from granting the first head its time again. net/http clears the
// deadline when it has read that head, before it starts any other goroutine.
func (c *replayConn) SetReadDeadline(t time.Time) error {
	switch {
	case c.headBy.IsZero():
	case t.IsZero():
		c.headBy = time.Time{}
	case c.headBy.Before(t):
		t = c.headBy
	}
	return c.Conn.SetReadDeadline(t)
}

func (c *replayConn) Read(p []byte) (int, error) { return c.in.Read(p) }

// NetConn returns the underlying connection.
func (c *replayConn) NetConn() net.Conn { return c.Conn }

// CloseWrite half-closes the connection, if it supports that.
func (c *replayConn) CloseWrite() error { return sock.CloseWrite(c.Conn) }
