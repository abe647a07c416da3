// Package link manages the proxy's upstream connections: HTTP/1.1 and gRPC to pods, and HTTP/2
// with a fallback to HTTP/1.1 to peer regions.
package link

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/rhumb-lb/rhumb/internal/transport/grpcunary"
	"github.com/rhumb-lb/rhumb/internal/transport/http1"
	"github.com/rhumb-lb/rhumb/internal/transport/sock"
	"github.com/rhumb-lb/rhumb/regions/tenants/outage"
)

const (
	// idleConns bounds the idle connections per pod. It exceeds the number of requests that one GPU
	// runs at once, so every connection can be kept for reuse.
	idleConns = 1024
	// idleFor is the idle timeout toward pods. It can be short, because under load a connection is
	// reused within milliseconds. It must be short, because Triton's OpenAI frontend closes idle
	// connections after 5 s, and a stopping pod waits for its idle connections to close.
	idleFor = 4 * time.Second
	// maxResponseHeaders bounds response headers in bytes. Triton's are under 1 KiB.
	maxResponseHeaders = 64 << 10
	// maxCallHeaders replaces it for gRPC, whose errors are headers. It holds an error that quotes the largest
	// unary call on a shared connection, 1 MiB, twice and percent-encoded.
	maxCallHeaders = 8 << 20
	// idlePeer is the idle timeout toward peer regions. It is long enough that
	// intermittent spillover does not pay for a new TCP and TLS handshake (three
	// round trips) each time. It is half the peer's own idle timeout, so that the
	// peer never closes a connection just as it is reused.
	idlePeer = 30 * time.Second
	// peerPingAfter and peerPingWait end the connection to a vanished region, but outlast a short outage of the link.
	// Requests that can run elsewhere leave sooner; see [outage.Link].
	peerPingAfter, peerPingWait = time.Second, outage.Recovery
)

// Options configures [Links].
type Options struct {
	// Dial opens a connection within Timeout. A TLS handshake gets the same time again.
	Dial    DialFunc
	Timeout time.Duration
	// DialPod replaces Dial for connections to pods. It may be nil.
	DialPod DialFunc
	// TLS configures HTTPS to peer regions. Nil uses the system roots and no client certificate.
	TLS *tls.Config
	// RegionTimeout is the time within which pings end a silent HTTP/2 connection to a region. Zero means 12 s.
	RegionTimeout time.Duration
	Now           func() time.Time
}

// DialFunc opens a connection.
type DialFunc func(ctx context.Context, network, addr string) (net.Conn, error)

// Links holds the transports to pods and peer regions. Requests to a region
// share an HTTP/2 connection, as outbox.go describes, unless their body is too
// large for memory. A burst of requests that finds no open HTTP/2 connection
// opens several.
//
// gRPC connections to pods send no pings, because Triton closes a connection
// after more than two pings in five minutes without data. TCP keep-alive
// detects vanished hosts instead; see [Dialer].
type Links struct {
	pods      *http1.Transport
	calls     *grpcunary.Transport
	pooled    *http.Transport // HTTP/1.1, to regions
	fresh     *http.Transport // like pooled, with one connection per request
	secure    *http.Transport // TLS with protocol negotiation, to regions
	plain     *http.Transport // HTTP/2 over plain TCP, to regions
	grpc      *http.Transport // HTTP/2 over plain TCP, to pods, for gRPC
	grpcFresh *http.Transport // like grpc, with one connection per request
	grpcTLS   *http.Transport // HTTP/2 over TLS, to regions, for gRPC
	peers     peers
}

// New returns Links without opening any connection.
func New(o Options) *Links {
	if o.DialPod == nil {
		o.DialPod = o.Dial
	}
	o.Dial = forDistance(o.Dial)
	l := &Links{pods: &http1.Transport{
		Dial: countingDialer(o, o.DialPod), IdleConns: idleConns, IdleTimeout: idleFor, MaxHead: maxResponseHeaders,
	}}
	l.calls = &grpcunary.Transport{Dial: countingDialer(o, o.DialPod), IdleTimeout: idleFor, MaxHead: maxCallHeaders}
	l.pooled, l.fresh = newTransport(o, o.Dial), newTransport(o, o.Dial)
	l.pooled.Protocols.SetHTTP1(true)
	l.fresh.Protocols.SetHTTP1(true)
	l.grpc, l.grpcFresh = newTransport(o, coalescing(o.DialPod)), newTransport(o, o.DialPod)
	l.grpc.Protocols.SetUnencryptedHTTP2(true)
	l.grpcFresh.Protocols.SetUnencryptedHTTP2(true)
	l.fresh.DisableKeepAlives, l.grpcFresh.DisableKeepAlives = true, true
	l.secure, l.grpcTLS = newTransport(o, o.Dial), newTransport(o, o.Dial)
	l.secure.Protocols.SetHTTP1(true)
	l.secure.Protocols.SetHTTP2(true)
	l.grpcTLS.Protocols.SetHTTP2(true)
	l.plain = newTransport(o, l.peers.dial(o.Dial))
	l.plain.Protocols.SetUnencryptedHTTP2(true)
	pingAfter, pingWait := peerPingAfter, peerPingWait
	if o.RegionTimeout > 0 {
		pingAfter, pingWait = o.RegionTimeout/4, o.RegionTimeout*2/3
	}
	for _, t := range []*http.Transport{l.secure, l.grpcTLS, l.plain} {
		t.HTTP2 = &http.HTTP2Config{SendPingTimeout: pingAfter, PingTimeout: pingWait}
		t.IdleConnTimeout = idlePeer
		t.DialContext = recordingSilence(withOutbox(t.DialContext))
	}
	for _, t := range []*http.Transport{l.grpc, l.grpcFresh, l.grpcTLS, l.plain} {
		t.MaxResponseHeaderBytes = maxCallHeaders
	}
	l.peers.now = o.Now
	return l
}

// Target describes a request's destination and transport requirements.
type Target struct {
	Scheme, Host string
	Region       bool // a peer region's gateway rather than a pod
	GRPC         bool
	// Fresh requires a new connection, since whatever broke one pooled connection may have broken
	// all.
	Fresh bool
	// Whole means that the body is small enough to be in memory.
	Whole bool
}

// Pods returns the transport for HTTP/1.1 requests to pods.
func (l *Links) Pods() *http1.Transport { return l.pods }

// Calls returns the transport for unary gRPC calls to pods, if their body is in memory.
func (l *Links) Calls() *grpcunary.Transport { return l.calls }

// ToRegion is like [Links.To] for a region's gateway. Its uploads do not hold up other requests.
func (l *Links) ToRegion(t Target) http.RoundTripper {
	t.Region = true
	return pacing{l.To(t)}
}

// To returns the transport for a target. For HTTP/1.1 to a pod, prefer [Links.Pods], which is faster and
// uses Options.DialPod.
func (l *Links) To(t Target) *http.Transport {
	switch {
	case t.GRPC && !t.Region && (t.Fresh || !t.Whole): // a large call can provoke an error that ends its connection
		return l.grpcFresh.Clone() // with a shared pool, another call can take the new connection and make this one fail
	case t.GRPC && !t.Region:
		return l.grpc
	case t.GRPC && t.Scheme == "https":
		return l.grpcTLS
	case t.GRPC:
		return l.plain
	case t.Fresh:
		return l.fresh
	case !t.Region, !t.Whole:
		return l.pooled
	case t.Scheme == "https":
		return l.secure
	case l.peers.needsHTTP1(t.Host):
		return l.pooled
	default:
		return l.plain
	}
}

// CloseIdle closes the connections that no request uses.
func (l *Links) CloseIdle() {
	l.pods.CloseIdle()
	l.calls.CloseIdle()
	for _, t := range []*http.Transport{l.pooled, l.secure, l.plain, l.grpc, l.grpcTLS} {
		t.CloseIdleConnections()
	}
}

// Dialer returns a dialer whose TCP keep-alive detects a vanished host within 15 s + 3 × 5 s.
func Dialer() *net.Dialer {
	return &net.Dialer{KeepAliveConfig: net.KeepAliveConfig{
		Enable: true, Idle: 15 * time.Second, Interval: 5 * time.Second, Count: 3,
	}}
}

// newTransport returns a transport with no protocol enabled. It ignores proxy environment
// variables and does not request compression.
func newTransport(o Options, dial DialFunc) *http.Transport {
	return &http.Transport{
		DisableCompression:     true,
		MaxIdleConnsPerHost:    idleConns,
		IdleConnTimeout:        idleFor,
		MaxResponseHeaderBytes: maxResponseHeaders,
		TLSClientConfig:        o.TLS.Clone(),
		TLSHandshakeTimeout:    o.Timeout,
		Protocols:              new(http.Protocols),
		DialContext:            countingDialer(o, dial),
	}
}

// countingDialer wraps dial so that it observes the timeout and returns a [Conn].
func countingDialer(o Options, dial DialFunc) DialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, o.Timeout)
		defer cancel()
		c, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return &Conn{Conn: sock.Wrap(c)}, nil
	}
}

// forDistance wraps dial for connections to other regions.
func forDistance(dial DialFunc) DialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := dial(ctx, network, addr)
		sock.TuneForDistance(c)
		return c, err
	}
}

// recordingSilence wraps a counting dialer so that each [Conn] holds an [outage.Link].
func recordingSilence(dial DialFunc) DialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := dial(ctx, network, addr)
		if counted, ok := c.(*Conn); ok {
			counted.Conn = outage.NewLink(counted.Conn)
		}
		return c, err
	}
}

// coalescing wraps dial for connections that carry many requests at once.
func coalescing(dial DialFunc) DialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := dial(ctx, network, addr)
		c = sock.Wrap(c)
		sock.Coalesce(c)
		return c, err
	}
}

// Conn counts the bytes written to a connection. When a request fails on a reused connection, only
// this count can prove that it was never sent.
type Conn struct {
	net.Conn
	wrote atomic.Int64
}

// Write writes p and counts the bytes.
func (c *Conn) Write(p []byte) (int, error) {
	c.wrote.Add(int64(len(p))) // count before writing, because the pod may respond before Write returns
	n, err := c.Conn.Write(p)
	c.wrote.Add(int64(n - len(p)))
	return n, err
}

// NetConn returns the underlying connection.
func (c *Conn) NetConn() net.Conn { return c.Conn }

// Wrote returns the number of bytes written.
func (c *Conn) Wrote() int64 { return c.wrote.Load() }

// Scarce reports whether a dial failed for lack of local file descriptors, ports or memory,
// which says nothing about the pod.
func Scarce(err error) bool {
	shortages := []error{syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.ENOMEM, syscall.EADDRNOTAVAIL}
	return slices.ContainsFunc(shortages, func(e error) bool { return errors.Is(err, e) })
}

// ErrNotBegun marks a request that an HTTP/2 server guarantees it did not process (RFC 9113
// section 8.7).
var ErrNotBegun = errors.New("the server did not start processing the request")

// notBegun lists net/http's error messages for a refused HTTP/2 stream and for
// a stream beyond a GOAWAY's last stream ID. Messages are matched because
// net/http has no error value for these cases once a body was written. Other
// errors that net/http would retry are not listed, since those requests may
// have been processed.
var notBegun = [...]string{"REFUSED_STREAM", "graceful shutdown GOAWAY"}

// Begun wraps a round trip error with ErrNotBegun if the request was not processed.
func Begun(err error) error {
	text := err.Error()
	quotesPeer := strings.HasPrefix(text, "http2: server sent GOAWAY and closed") // the peer's text must not be matched
	listed := !quotesPeer && slices.ContainsFunc(notBegun[:], func(message string) bool { return strings.Contains(text, message) })
	if listed || errors.Is(err, grpcunary.ErrRefused) {
		return fmt.Errorf("%w: %w", ErrNotBegun, err)
	}
	return err
}

// TimedOut reports whether err is a timeout.
func TimedOut(err error) bool {
	var ne net.Error
	return errors.Is(err, context.DeadlineExceeded) || errors.As(err, &ne) && ne.Timeout()
}
