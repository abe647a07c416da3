// Package uplink connects agents that cannot accept connections, such as those behind NAT, to
// directors. The agent opens a persistent TLS stream (a link) that carries gossip messages in
// both directions.
//
// Links use mutual TLS with fleet certificates on the director's gossip port, where the first
// byte distinguishes them from memberlist streams. Each frame is a 4-byte big-endian length
// followed by the data. The first frame is the agent's name; empty frames are keepalives.
package uplink

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

const (
	// maxFrame is the size of the largest message: a push/pull state and its type byte.
	maxFrame = wire.MaxState + 1
	// handshakeTimeout bounds the time from connecting until the first frame has
	// arrived. It allows six worst-case RTTs and one lost packet.
	handshakeTimeout = 5 * time.Second
	// keepaliveInterval is the time between keepalives. idleTimeout is how long a link may deliver no
	// data before it is replaced: four keepalives plus a second for TCP retransmission. After a shorter
	// stall, the link may deliver an old status, which the receiver takes to be fresh. That is
	// harmless, because the newest status follows immediately.
	keepaliveInterval = time.Second
	idleTimeout       = 5 * time.Second
	// minBackoff and maxBackoff bound the reconnect backoff, which doubles on each failure and adds
	// up to 50% jitter. The maximum is low because an agent without a link does not learn of revoked API keys.
	minBackoff, maxBackoff = time.Second, 2 * time.Second
	// restartRetry replaces the backoff for restartWindow after a working link has closed. The director is
	// probably restarting, and if it has no state it cannot answer until 2.2 s after an agent has linked.
	// The window covers the replacement of a pod.
	restartRetry  = 250 * time.Millisecond
	restartWindow = 5 * time.Minute
	// queueSize is the send queue capacity: the spillover targets of 256 models
	// plus other messages.
	queueSize = 512
	// maxLinks caps the links per member. Few agents are expected to need one.
	maxLinks = 1024
)

// Peer identifies the remote end of a link.
type Peer struct {
	Name string
	Cert *fleet.Cert
	Addr netip.AddrPort // remote address of the connection; may not be dialable
}

// Options holds a Hub's identity and callbacks.
type Options struct {
	Name     string
	Identity func() *fleet.Identity
	Roots    *fleet.Roots
	Now      func() time.Time
	Log      *slog.Logger
	// Opened is called for each new link, Closed when the last link to a member closes, and Take
	// for each message. They must return promptly.
	Opened func(Peer)
	Closed func(name string)
	Take   func(message []byte)
	// Serve receives each dial-back connection on the agent; see [Hub.Call]. On a director, it receives the
	// authenticated connections of other directors.
	Serve func(net.Conn)
}

// Hub manages a member's links. Create it with [New].
type Hub struct {
	opts       Options
	rejections rejections

	mu     sync.Mutex
	links  map[string]*link // by the other member's name
	closed bool
}

// New returns a Hub with no links.
func New(o Options) *Hub { return &Hub{opts: o, links: map[string]*link{}} }

// Put queues a message for a member, replacing any with the same key. It reports whether a
// link to that member exists.
func (h *Hub) Put(name, key string, m []byte) bool {
	h.mu.Lock()
	l := h.links[name]
	h.mu.Unlock()
	if l == nil {
		return false
	}
	l.put(key, m)
	return true
}

// Leave refuses new links and waits up to the given duration for existing ones to flush and close.
func (h *Hub) Leave(within time.Duration) {
	h.mu.Lock()
	h.closed = true
	all := slices.Collect(maps.Values(h.links))
	h.mu.Unlock()
	over := time.NewTimer(within)
	defer over.Stop()
	for _, l := range all {
		l.finish()
	}
	for _, l := range all {
		select {
		case <-l.done:
		case <-over.C:
			return
		}
	}
}

// Close closes all links and refuses new ones.
func (h *Hub) Close() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.closed = true
	for _, l := range h.links {
		_ = l.conn.Close()
	}
}

// tls returns the TLS configuration for either side. The handshake stores the other side's certificate in peer.
func (h *Hub) tls(peer **fleet.Cert, want ...fleet.Role) *tls.Config {
	return fleet.Mutual(h.opts.Identity, h.opts.Roots, h.opts.Now, func(cert *fleet.Cert) error {
		if !slices.Contains(want, cert.Role) {
			return fmt.Errorf("%w: peer is %s %q, want role %s", fleet.ErrRefused, cert.Role, cert.Name, want[0])
		}
		*peer = cert
		return nil
	})
}

// Accept serves a connection from an agent. It returns when the link closes or the connection
// is handed to [Hub.Call].
func (h *Hub) Accept(conn net.Conn) {
	if !h.accept(conn) {
		_ = conn.Close()
	}
}

// accept serves conn and reports whether ownership passed to Call or Serve.
func (h *Hub) accept(conn net.Conn) bool {
	_ = conn.SetDeadline(time.Now().Add(handshakeTimeout))
	p := Peer{Addr: addrOf(conn)}
	secure := tls.Server(conn, h.tls(&p.Cert, fleet.RoleRegion, fleet.RoleDirector))
	if secure.HandshakeContext(context.Background()) == nil && p.Cert.Role == fleet.RoleDirector {
		if h.opts.Serve == nil {
			return false
		}
		h.opts.Serve(secure)
		return true
	}
	first, err := readFrame(secure, len(dialBackMarker)+wire.MaxOrigin) // fails if the handshake did
	name, second := strings.CutPrefix(string(first), dialBackMarker)
	if err == nil && !p.Cert.Owns(name) {
		err = fmt.Errorf("%w: name %q is not covered by the certificate of region %q", fleet.ErrRefused, name, p.Cert.Name)
	}
	if err != nil {
		if unlogged, isDue := h.rejections.note(h.opts.Now(), p.Addr.Addr()); isDue {
			h.opts.Log.Info("rejected incoming link", "from", p.Addr, "err", err, "unlogged", unlogged)
		}
		return false
	}
	if second {
		return h.deliverDialBack(name, secure)
	}
	p.Name = name
	h.run(p, secure, h.opts.Take)
	return false
}

// Dialer opens a connection to an address, "host:port".
type Dialer func(ctx context.Context, address string) (net.Conn, error)

// Keep maintains a link to the director at address, reconnecting until ctx is canceled.
func (h *Hub) Keep(ctx context.Context, address string, dial Dialer) {
	wait, failed := minBackoff, false
	var restartUntil time.Time
	for ctx.Err() == nil {
		began := time.Now()
		err := h.open(ctx, address, dial)
		switch {
		case err == nil:
			wait, failed = minBackoff, false
			if time.Since(began) > 2*keepaliveInterval { // a director that rejects the agent closes the link sooner
				restartUntil = time.Now().Add(restartWindow)
			}
		case ctx.Err() == nil && !failed:
			failed = true
			h.opts.Log.Warn("failed to link to director; retrying", "address", address, "err", err)
		}
		if time.Now().Before(restartUntil) {
			wait = restartRetry
		}
		delay := wait + rand.N(wait/2)
		if err != nil {
			delay -= time.Since(began) // an attempt that timed out has already waited
		}
		wakeup.Sleep(ctx, delay)
		wait = min(2*wait, maxBackoff)
	}
}

var errLinked = errors.New("already linked to this director; check gossip.links for duplicates")

var errRevoked = errors.New("peer certificate has expired or was revoked")

// open connects a link and serves it until it closes. Only setup failures return an error.
func (h *Hub) open(ctx context.Context, address string, dial Dialer) error {
	secure, p, err := h.connect(ctx, address, dial)
	if err != nil {
		return err
	}
	conn := secure.NetConn()
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	h.mu.Lock()
	linked := h.links[p.Name] != nil
	h.mu.Unlock()
	if linked {
		return errLinked
	}
	if err := writeFrame(secure, []byte(h.opts.Name)); err != nil {
		return err
	}
	requests := make(chan struct{}, 1)
	var answers sync.WaitGroup
	answers.Go(func() { h.dialBackLoop(ctx, requests, p, dial) })
	defer answers.Wait()
	defer close(requests)
	h.run(p, secure, func(m []byte) {
		if string(m) != dialBackMarker {
			h.opts.Take(m)
			return
		}
		wakeup.Notify(requests) // a dial-back may be pending already
	})
	return nil
}

// run registers a link and serves it until it closes.
func (h *Hub) run(p Peer, conn *tls.Conn, take func([]byte)) {
	l := newLink(conn)
	if !h.add(p.Name, l) {
		return
	}
	h.opts.Log.Info("link opened", "to", p.Name, "addr", p.Addr)
	h.opts.Opened(p)
	err := l.run(take, func() bool { return p.Cert.Valid(h.opts.Now()) == nil && !h.opts.Roots.Revoked(p.Cert) })
	h.mu.Lock()
	last := h.links[p.Name] == l
	if last {
		delete(h.links, p.Name)
	}
	h.mu.Unlock()
	if last {
		h.opts.Closed(p.Name)
	}
	h.opts.Log.Info("link closed", "to", p.Name, "addr", p.Addr, "err", err)
}

// add registers a link and reports whether it was accepted. It closes any
// previous link from the same member, since a member reconnects only after its
// link has failed.
func (h *Hub) add(name string, l *link) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	old := h.links[name]
	if h.closed || old == nil && len(h.links) >= maxLinks {
		return false
	}
	if old != nil {
		_ = old.conn.Close()
	}
	h.links[name] = l
	return true
}

func addrOf(conn net.Conn) netip.AddrPort {
	a, _ := netip.ParseAddrPort(conn.RemoteAddr().String())
	return netip.AddrPortFrom(a.Addr().Unmap(), a.Port())
}

// readFrame reads one frame and rejects it if it exceeds the size limit.
func readFrame(r io.Reader, limit int) ([]byte, error) {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(head[:])
	if size > uint32(limit) {
		return nil, fmt.Errorf("link frame of %d bytes, at most %d allowed", size, limit)
	}
	b := make([]byte, size)
	_, err := io.ReadFull(r, b)
	return b, err
}

// writeFrame writes a frame with a single Write call.
func writeFrame(w io.Writer, b []byte) error {
	_, err := w.Write(append(binary.BigEndian.AppendUint32(make([]byte, 0, 4+len(b)), uint32(len(b))), b...))
	return err
}
