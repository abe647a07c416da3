// Package uplink is the way between two members of which only one can connect to the other: an
// agent behind NAT or a closed firewall opens a TLS stream to each of some directors, and both
// then say over it what they would send each other by packets.
//
// The stream goes to the director's gossip port, whose other streams never begin with the byte
// that begins TLS, and both sides show their certificates of the fleet. After the handshake come
// frames: a length of 4 bytes, big-endian, and as many bytes. The first frame is the name of the
// member who connected; an empty one is a sign of life.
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
)

const (
	// maxFrame is the largest message, the state of a push/pull, with its type.
	maxFrame = wire.MaxState + 1
	// handshakeTimeout bounds everything up to the first frame: six round trips around the
	// world, with a packet lost.
	handshakeTimeout = 5 * time.Second
	// lifeEvery is how often a side that has nothing to say sends a sign of life, and quiet how
	// long nothing may come before a stream is given up for another: four of them and a second,
	// in which TCP makes up for most losses. Until then a status that is stuck in it counts as
	// fresh when it comes, and the newest of them is right behind.
	lifeEvery = time.Second
	quiet     = 5 * time.Second
	// againAfter and againMost are how long is waited before a stream is opened again, twice as
	// long each time that it fails, and up to half as long again by chance.
	againAfter, againMost = time.Second, 15 * time.Second
	// room is how many messages wait for a stream: spill rows for 256 models by name, and all
	// else.
	room = 512
	// maxLinks is how many streams a member has: agents that can't be reached are few.
	maxLinks = 1024
)

// Peer is who is at the other end of a stream.
type Peer struct {
	Name string
	Cert *fleet.Cert
	Addr netip.AddrPort // of the stream's other end, not to connect to
}

// Options say who a member is, and whom it tells what.
type Options struct {
	Name     string
	Identity func() *fleet.Identity
	Roots    *fleet.Roots
	Now      func() time.Time
	Log      *slog.Logger
	// Opened is told of a new stream, Closed of the end of the last one to a member, and Take of
	// each message. They must not block for long.
	Opened func(Peer)
	Closed func(name string)
	Take   func(message []byte)
	// Serve is given each stream on which a director asks this agent something, see [Hub.Call].
	Serve func(net.Conn)
}

// Hub has the streams of one member. Make it with [New].
type Hub struct {
	opts Options

	mu     sync.Mutex
	links  map[string]*link // by the other member's name
	closed bool
}

// New makes a hub without streams.
func New(o Options) *Hub { return &Hub{opts: o, links: map[string]*link{}} }

// Put hands over a message for a member, and reports whether there is a stream to it. Of those
// that wait with the same key only the newest is sent.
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

// Leave ends all streams once all that waits is written, or after that time at the latest, and
// begins no new one.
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

// Close ends all streams, and any that would begin.
func (h *Hub) Close() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.closed = true
	for _, l := range h.links {
		_ = l.conn.Close()
	}
}

// tls is the configuration of either side. Certificates of the fleet name members and not
// hosts, so that the fleet's own rules say who is trusted.
func (h *Hub) tls(want fleet.Role, peer **fleet.Cert) *tls.Config {
	own := func() *tls.Certificate { c := h.opts.Identity().TLS(); return &c }
	return &tls.Config{
		MinVersion: tls.VersionTLS13, InsecureSkipVerify: true, ClientAuth: tls.RequireAnyClientCert, SessionTicketsDisabled: true,
		GetCertificate:       func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return own(), nil },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return own(), nil },
		VerifyConnection: func(s tls.ConnectionState) error {
			cert, err := h.opts.Roots.Verify(s.PeerCertificates[0].Raw, h.opts.Now())
			if err == nil && cert.Role != want {
				err = fmt.Errorf("%w: peer is %s %q, want role %s", fleet.ErrRefused, cert.Role, cert.Name, want)
			}
			*peer = cert
			return err
		},
	}
}

// Accept takes a stream that an agent has opened to this director, and returns at its end, or
// when it is somebody else's.
func (h *Hub) Accept(conn net.Conn) {
	if !h.accept(conn) {
		_ = conn.Close()
	}
}

// accept reports whether the stream is somebody else's by now.
func (h *Hub) accept(conn net.Conn) bool {
	_ = conn.SetDeadline(time.Now().Add(handshakeTimeout))
	p := Peer{Addr: addrOf(conn)}
	secure := tls.Server(conn, h.tls(fleet.RoleRegion, &p.Cert))
	if err := secure.HandshakeContext(context.Background()); err != nil {
		h.opts.Log.Info("rejected incoming link", "from", p.Addr, "err", err)
		return false
	}
	first, err := readFrame(secure, len(ask)+wire.MaxOrigin)
	name, second := strings.CutPrefix(string(first), ask)
	if err == nil && !p.Cert.Owns(name) {
		err = fmt.Errorf("%w: name %q is not covered by the certificate of region %q", fleet.ErrRefused, name, p.Cert.Name)
	}
	if err != nil {
		h.opts.Log.Info("rejected incoming link", "from", p.Addr, "err", err)
		return false
	}
	if second {
		return h.called(name, secure)
	}
	p.Name = name
	h.run(p, secure, h.opts.Take)
	return false
}

// Dialer opens a connection to an address, "host:port".
type Dialer func(ctx context.Context, address string) (net.Conn, error)

// Keep keeps a stream open to the director at an address, until ctx ends.
func (h *Hub) Keep(ctx context.Context, address string, dial Dialer) {
	wait, failed := againAfter, false
	for ctx.Err() == nil {
		err := h.open(ctx, address, dial)
		switch {
		case err == nil:
			wait, failed = againAfter, false
		case ctx.Err() == nil && !failed:
			failed = true
			h.opts.Log.Warn("failed to link to director; retrying", "address", address, "err", err)
		}
		timer := time.NewTimer(wait + rand.N(wait/2))
		select {
		case <-ctx.Done():
		case <-timer.C:
		}
		timer.Stop()
		wait = min(2*wait, againMost)
	}
}

// errLinked is the error for a second stream to the same director.
var errLinked = errors.New("already linked to this director; check gossip.links for duplicates")

// errRevoked ends the stream of who is no member any more.
var errRevoked = errors.New("peer certificate has expired or was revoked")

// open opens a stream, and returns at its end, without an error if it was one.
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
	asked := make(chan struct{}, 1)
	var answers sync.WaitGroup
	answers.Go(func() { h.answers(ctx, asked, p, dial) })
	defer answers.Wait()
	defer close(asked)
	h.run(p, secure, func(m []byte) {
		if string(m) != ask {
			h.opts.Take(m)
			return
		}
		select {
		case asked <- struct{}{}:
		default: // a second one is being opened
		}
	})
	return nil
}

// run takes part in a stream until it ends.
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

// add registers a stream. It ends another one of the same member, which has opened a new one
// because the old one had failed.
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

// readFrame reads a frame of at most so many bytes.
func readFrame(r io.Reader, most int) ([]byte, error) {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(head[:])
	if size > uint32(most) {
		return nil, fmt.Errorf("frame of %d bytes, at most %d allowed", size, most)
	}
	b := make([]byte, size)
	_, err := io.ReadFull(r, b)
	return b, err
}

// writeFrame writes a frame in one piece.
func writeFrame(w io.Writer, b []byte) error {
	_, err := w.Write(append(binary.BigEndian.AppendUint32(make([]byte, 0, 4+len(b)), uint32(len(b))), b...))
	return err
}
