package heads

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"
)

// Secure is a TLS listener that completes the handshake before Accept returns, so that HTTP/1.1
// headers can be checked after decryption. HTTP/2 connections are returned as a [tls.Conn], as
// net/http requires. Create it with [ListenTLS].
type Secure struct {
	net.Listener
	config *tls.Config
	wait   time.Duration
	log    *slog.Logger

	ready chan accepted
	done  chan struct{} // closed by Close
	close sync.Once
}

type accepted struct {
	conn net.Conn
	err  error
}

// ListenTLS wraps a listener with TLS and the header check. wait is the handshake timeout.
// Failed handshakes are caused by clients, so they are logged at debug level.
func ListenTLS(l net.Listener, config *tls.Config, wait time.Duration, log *slog.Logger) *Secure {
	return &Secure{Listener: l, config: config, wait: wait, log: log, ready: make(chan accepted), done: make(chan struct{})}
}

// Accept returns the next connection that has completed its handshake.
func (s *Secure) Accept() (net.Conn, error) {
	select {
	case a := <-s.ready:
		return a.conn, a.err
	case <-s.done:
		return nil, net.ErrClosed
	}
}

// Close closes the listener and stops Run.
func (s *Secure) Close() error {
	s.close.Do(func() { close(s.done) })
	return s.Listener.Close()
}

// Run accepts connections until the listener is closed. Temporary errors, such as a lack of
// file descriptors, are passed to Accept, so its caller's backoff applies.
func (s *Secure) Run() {
	ctx, cancel := context.WithCancel(context.Background())
	var shaking sync.WaitGroup
	defer shaking.Wait()
	defer cancel()
	for {
		c, err := s.Listener.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			if !s.deliver(accepted{err: err}) {
				return
			}
		default:
			shaking.Go(func() { s.handshake(ctx, c) })
		}
	}
}

// deliver passes a result to Accept. It returns false if the listener is closed.
func (s *Secure) deliver(a accepted) bool {
	select {
	case s.ready <- a:
		return true
	case <-s.done:
		return false
	}
}

func (s *Secure) handshake(ctx context.Context, raw net.Conn) {
	c := tls.Server(raw, s.config)
	_ = c.SetDeadline(time.Now().Add(s.wait))
	if err := c.HandshakeContext(ctx); err != nil {
		var not tls.RecordHeaderError
		if errors.As(err, &not) && not.Conn != nil && startsHTTP(not.RecordHeader[:]) {
			_, _ = io.WriteString(not.Conn, "HTTP/1.0 400 Bad Request\r\n\r\nThis is an HTTPS port, and the request is plain HTTP.\n")
		}
		s.log.Debug("TLS handshake failed", "client", raw.RemoteAddr(), "error", err)
		_ = raw.Close()
		return
	}
	_ = c.SetDeadline(time.Time{})
	a := accepted{conn: c}
	if c.ConnectionState().NegotiatedProtocol != "h2" {
		a.conn = &secureConn{conn{Conn: c}, c}
	}
	if !s.deliver(a) {
		_ = raw.Close()
	}
}

// startsHTTP reports whether b looks like the start of a plaintext HTTP request.
func startsHTTP(b []byte) bool {
	return slices.Contains([]string{"GET /", "HEAD ", "POST ", "PUT /", "OPTIO"}, string(b))
}

// secureConn is an HTTP/1.1 connection over TLS whose request headers are
// checked.
type secureConn struct {
	conn
	tls *tls.Conn
}

// ConnectionState lets net/http populate Request.TLS.
func (c *secureConn) ConnectionState() tls.ConnectionState { return c.tls.ConnectionState() }

// NetConn returns the connection underneath TLS.
func (c *secureConn) NetConn() net.Conn { return c.tls.NetConn() }
