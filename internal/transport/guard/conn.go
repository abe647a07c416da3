package guard

import (
	"context"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/transport/sock"
)

// conn is a client connection tracked by a Guard.
type conn struct {
	net.Conn
	guard    *Guard
	client   netip.Addr // zero if exempt or unknown
	opened   time.Time
	proxied  *proxied            // nil unless the connection begins with a PROXY header
	schedule Schedule            // changed under the guard's mu
	use      atomic.Pointer[use] // nil before its first request; written under the guard's mu
	rtt      atomic.Pointer[rttSample]
	unread   atomic.Pointer[unread] // nil while it uses HTTP/1

	gone    bool         // no longer tracked; guard.mu protects this and the following fields
	entries [2]listEntry // entries in the global and the per-client list
	cancels float64      // level of the leaky bucket that counts canceled requests
	since   time.Time    // last update of the bucket
}

// Close closes the connection and stops tracking it.
func (c *conn) Close() error {
	g := c.guard
	g.mu.Lock()
	if isSilent := c.entries[0].in == &g.all.silent; isSilent && g.headTime > 0 && g.now().Sub(c.opened) >= g.headTime {
		g.countClosed(noRequest) // the server's timeout has expired
	}
	g.forgetLocked(c)
	g.mu.Unlock()
	return c.Conn.Close()
}

// NetConn returns the underlying connection.
func (c *conn) NetConn() net.Conn { return c.Conn }

// Socket returns the raw connection on which a request arrived, or nil if it is unknown.
func Socket(ctx context.Context) net.Conn {
	if c := connFrom(ctx); c != nil {
		return c.Conn
	}
	return nil
}

// rttInterval is how often a connection's RTT is read from the kernel. The value is a minimum, and so
// changes rarely.
const rttInterval = time.Second

// RTT returns the result of measure for the raw connection on which a request arrived, or 0 if that is
// unknown. The result is reused for a second.
func RTT(ctx context.Context, now time.Time, measure func(net.Conn) core.Micros) core.Micros {
	c := connFrom(ctx)
	if c == nil || c.proxied != nil {
		return 0
	}
	last := c.rtt.Load()
	if last == nil || now.Sub(last.at) >= rttInterval {
		last = &rttSample{now, measure(c.Conn)}
		c.rtt.Store(last)
	}
	return last.rtt
}

type rttSample struct {
	at  time.Time
	rtt core.Micros
}

// CloseWrite half-closes the connection. net/http uses it while a client is still sending, when
// a full close would reset the connection and lose the response.
func (c *conn) CloseWrite() error { return sock.CloseWrite(c.Conn) }

// SetLinger sets SO_LINGER, so that callers can reset the connection.
func (c *conn) SetLinger(seconds int) error {
	if tcp, ok := c.Conn.(interface{ SetLinger(int) error }); ok {
		return tcp.SetLinger(seconds)
	}
	return nil
}

// clientOf returns the address that a connection counts against, or the zero value if it is
// exempt.
func (r *rules) clientOf(remote net.Addr) netip.Addr {
	ap, err := netip.ParseAddrPort(remote.String())
	if err != nil || r.exempt.Has(ap.Addr()) {
		return netip.Addr{}
	}
	addr := ap.Addr().Unmap().WithZone("")
	if addr.Is6() {
		addr = netip.PrefixFrom(addr, clientPrefixBits).Masked().Addr()
	}
	return addr
}

// clientPrefixBits is the IPv6 prefix length of one client (RFC 6177 section 2: at least a /64).
const clientPrefixBits = 64

// track starts tracking an accepted connection, or returns nil if a limit is reached. To make
// room it closes an unused connection. A client at its own limit evicts only its own connections.
func (g *Guard) track(raw net.Conn) *conn {
	rules, now := g.rules.Load(), g.now()
	if stage(g.stage.Load()) == full {
		g.countRefused(noMemory)
		return nil
	}
	c, client := &conn{Conn: raw, guard: g}, rules.clientOf(raw.RemoteAddr())
	if len(rules.proxies) > 0 && rules.proxies.Has(core.ParseHop(raw.RemoteAddr().String())) {
		c.proxied, client = new(proxied), netip.Addr{}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.roomForClientLocked(rules, client) {
		return nil
	}
	if rules.Connections > 0 && g.all.count >= rules.Connections && !g.makeRoomLocked(&g.all, allConnections) {
		g.countRefused(allConnections)
		return nil
	}
	g.limitUnusedLocked(rules)
	c.opened = now
	c.schedule.Open(now, rules.Age, rand.Int64N)
	if !g.endBy.IsZero() {
		g.scheduleEndLocked(c, now)
	}
	c.startCountingLocked()
	g.conns[c] = struct{}{}
	g.all.count++
	g.assignLocked(c, client)
	return c
}

// roomForClientLocked reports whether a client may have another connection, and counts a refusal if not.
func (g *Guard) roomForClientLocked(rules *rules, client netip.Addr) bool {
	if own := g.clients[client]; own != nil && rules.PerClient > 0 && own.count >= rules.PerClient && !g.makeRoomLocked(own, ownConnections) {
		g.countRefused(ownConnections)
		return false
	}
	return true
}

// assignLocked counts a connection that has sent no request against a client, unless that is the zero value.
func (g *Guard) assignLocked(c *conn, client netip.Addr) {
	if c.client = client; client.IsValid() {
		if g.clients[client] == nil {
			g.clients[client] = &connSet{}
		}
		g.clients[client].count++
	}
	g.moveLocked(c, func(p *connSet) *connList { return &p.silent })
}

// limitUnusedLocked makes room for one more unused connection.
func (g *Guard) limitUnusedLocked(rules *rules) {
	if g.all.silent.Len()+g.all.idle.Len() >= rules.unused {
		g.makeRoomLocked(&g.all, tooManyUnused)
	}
}

// makeRoomLocked closes the oldest unused connection of the more numerous kind, and reports whether it found one. A flood
// of new connections thus spares a balancer's idle ones, and old idle ones do not cost a burst its new ones.
func (g *Guard) makeRoomLocked(p *connSet, why reason) bool {
	oldest := p.silent.oldest()
	if p.idle.Len() > p.silent.Len() {
		oldest = p.idle.oldest()
	}
	if oldest == nil {
		return false
	}
	g.closeLocked(oldest, why)
	return true
}

// closeLocked closes a connection without waiting for its server to notice.
func (g *Guard) closeLocked(c *conn, why reason) {
	g.countClosed(why)
	g.forgetLocked(c)
	_ = c.Conn.Close()
}

// moveLocked moves a connection to the back of the global and per-client lists that the function
// "of" selects. If that function is nil, the connection is removed from all lists.
func (g *Guard) moveLocked(c *conn, of func(*connSet) *connList) {
	c.entries[0].remove()
	c.entries[1].remove()
	if of == nil {
		return
	}
	of(&g.all).add(c, &c.entries[0])
	if own := g.clients[c.client]; own != nil {
		of(own).add(c, &c.entries[1])
	}
}

func (g *Guard) forgetLocked(c *conn) {
	if c.gone {
		return
	}
	c.gone = true
	if u := c.unread.Load(); u != nil {
		u.close()
	}
	g.moveLocked(c, nil)
	g.unuseLocked(c)
	delete(g.conns, c)
	g.all.count--
	if own := g.clients[c.client]; own != nil {
		if own.count--; own.count == 0 {
			delete(g.clients, c.client)
		}
	}
}

// onConnState is the server's ConnState hook.
func (g *Guard) onConnState(nc net.Conn, to http.ConnState) {
	c := unwrapConn(nc)
	if c == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if c.gone {
		return
	}
	switch to {
	case http.StateActive:
		g.moveLocked(c, nil)
	case http.StateIdle:
		g.limitUnusedLocked(g.rules.Load())
		g.moveLocked(c, func(p *connSet) *connList { return &p.idle })
	case http.StateNew, http.StateHijacked, http.StateClosed: // handled by Close
	}
}

// unwrapConn unwraps nc to the tracked connection, or returns nil.
func unwrapConn(nc net.Conn) *conn {
	c, _ := sock.Find[*conn](nc)
	return c
}

type connKey struct{}

// withConn is the server's ConnContext hook.
func withConn(ctx context.Context, nc net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, unwrapConn(nc))
}

// connFrom returns a request's tracked connection, or nil.
func connFrom(ctx context.Context) *conn {
	c, _ := ctx.Value(connKey{}).(*conn)
	return c
}

// use describes a connection's latest request. It is immutable.
type use struct {
	model core.ModelName
	peer  bool // it came from a peer region's gateway
}

// maxModel is the length in bytes of the longest model name that is recorded, which equals the
// limit for a file name. No real model has a longer name, and storing one would let a client hold
// 32 KiB of memory per connection.
const maxModel = 255

// ForModel records the model of a connection's latest request, by which [Guard.Leave] selects
// connections. It does nothing if the connection is not tracked by a Guard.
func ForModel(ctx context.Context, m core.ModelName) {
	if c := connFrom(ctx); c != nil && len(m) <= maxModel && !c.isFor(m) {
		c.guard.setUse(c, &use{model: core.ModelName(strings.Clone(string(m)))}) // do not retain the whole request line
	}
}

// ForPeer records that a connection belongs to an authenticated peer region, and tunes it for the distance.
func ForPeer(ctx context.Context) {
	if c := connFrom(ctx); c != nil && !c.isPeer() {
		c.guard.setUse(c, &use{peer: true})
		sock.TuneForDistance(c.Conn)
	}
}

// setUse indexes a connection under its latest model.
func (g *Guard) setUse(c *conn, to *use) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if c.gone {
		return
	}
	g.unuseLocked(c)
	c.use.Store(to)
	if to.peer {
		return
	}
	if g.uses[to.model] == nil {
		g.uses[to.model] = map[*conn]struct{}{}
	}
	g.uses[to.model][c] = struct{}{}
}

func (g *Guard) unuseLocked(c *conn) {
	was := c.use.Load()
	if was == nil || was.peer {
		return
	}
	delete(g.uses[was.model], c)
	if len(g.uses[was.model]) == 0 {
		delete(g.uses, was.model)
	}
}

// isFor reports whether the latest request was a client request for m.
func (c *conn) isFor(m core.ModelName) bool {
	u := c.use.Load()
	return u != nil && !u.peer && u.model == m
}

// isPeer reports whether the latest request came from a peer region.
func (c *conn) isPeer() bool {
	u := c.use.Load()
	return u != nil && u.peer
}

// isDue reports whether the next response should close the connection. Connections from other regions' gateways are
// exempt: those gateways follow the plan themselves, and a GOAWAY could race with requests that must not be sent
// twice.
func (c *conn) isDue() bool { return c.schedule.Due(c.guard.now()) && !c.isPeer() }
