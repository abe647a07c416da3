// Package probeclient sends a director's probes and address checks.
//
// It holds one connection to each address, and replaces it every two seconds and after any failure. The new one resumes
// the TLS session, which takes a quarter of the bytes of a full handshake. It avoids http.Transport, which keeps dialing
// after cancellation and would pile up two minutes of dials to an unresponsive region.
//
// controller.NeedsConnection decides when a probe needs a new connection. nat.go probes the director's own machine behind NAT.
package probeclient

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"github.com/rhumb-lb/rhumb/director/controller"
	"github.com/rhumb-lb/rhumb/director/internal/addresses"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/net/probetimeout"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// LivePath is the path of address checks and of probes that need no status. Agents answer it themselves and without an
// API key.
const LivePath = "/v2/health/live"

// keepUnused is how long an address is remembered, and its connection left open, without a request.
const keepUnused = 10 * time.Second

// DialFunc opens a connection.
type DialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// Client sends requests to the addresses of endpoints. It is safe for concurrent use.
type Client struct {
	// Broken is called at once when a server has closed a held connection without notice. Set it before the first request.
	Broken func(core.Endpoint)

	dial  DialFunc
	trust *tls.Config
	own   ownMachine

	mu      sync.Mutex
	targets map[targetKey]*target
}

type targetKey struct {
	url  string
	addr netip.Addr
}

// New returns a client. A nil trust uses the system's roots.
func New(dial DialFunc, trust *tls.Config) *Client {
	c := &Client{Broken: func(core.Endpoint) {}, dial: dial, trust: cmp.Or(trust, &tls.Config{}), targets: map[targetKey]*target{}}
	c.own.untested = make(chan core.Endpoint, 1)
	return c
}

// Run closes the connections that are no longer used, and all of them when ctx is canceled. It also finds out whether
// the NAT reflects.
func (c *Client) Run(ctx context.Context) error {
	var testing sync.WaitGroup
	defer testing.Wait()
	testing.Go(func() { c.testReflection(ctx) })
	for wakeup.Sleep(ctx, keepUnused) {
		c.forget(keepUnused)
	}
	c.forget(0)
	return nil
}

func (c *Client) forget(unusedFor time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.targets, func(_ targetKey, t *target) bool { return t.closeIfUnused(unusedFor) })
}

func (c *Client) target(at core.Endpoint, addr netip.Addr) *target {
	c.mu.Lock()
	defer c.mu.Unlock()
	k := targetKey{at.URL(), addr}
	if c.targets[k] == nil {
		c.targets[k] = &target{used: time.Now()}
	}
	return c.targets[k]
}

// Check implements [addresses.Options.Check].
func (c *Client) Check(ctx context.Context, at core.Endpoint, addr netip.Addr) addresses.Result {
	_, result := c.Get(ctx, at, addr, LivePath)
	return result
}

// Get sends a GET request, with more time while this director is starved of CPU. It returns the body if the status is 200.
func (c *Client) Get(ctx context.Context, at core.Endpoint, addr netip.Addr, path string) ([]byte, addresses.Result) {
	ctx, cancel := probetimeout.WithTimeout(ctx, controller.ProbeTimeout)
	defer cancel()
	t := c.target(at, addr)
	if t.awaitTurn(ctx) && path == LivePath {
		return nil, addresses.Result{Status: http.StatusOK, Reached: true} // an agent has responded meanwhile
	}
	r := t.begin()
	body, result := c.send(ctx, t, r, at, addr, path)
	t.end(r, result)
	return body, result
}

// send uses the request's connection, or gives it a new one if it has none or the server has closed it.
func (c *Client) send(ctx context.Context, t *target, r *request, at core.Endpoint, addr netip.Addr, path string) ([]byte, addresses.Result) {
	if r.conn != nil {
		body, result := r.conn.get(ctx, at.URL()+path)
		if result.Err == nil || ctx.Err() != nil {
			return body, result
		}
		r.conn.close()
		r.conn = nil
		c.Broken(at)
	}
	dialed := time.Now()
	raw, _, err := c.own.pathTo(at, addr).Dial(ctx, c.dial, netip.AddrPortFrom(addr, at.Port))
	if err != nil {
		return nil, addresses.Result{
			Err: cmp.Or(context.Cause(ctx), err), Reached: errors.Is(err, syscall.ECONNREFUSED),
			NoRoute: errors.Is(err, syscall.ENETUNREACH) || errors.Is(err, syscall.EADDRNOTAVAIL) || errors.Is(err, syscall.EAFNOSUPPORT),
		}
	}
	r.conn = &conn{raw: raw, stream: raw, dialed: dialed}
	if at.Scheme != "https" {
		return r.conn.get(ctx, at.URL()+path)
	}
	secure := tls.Client(raw, t.sessions.configure(c.trust, at.Host, dialed))
	r.conn.stream = secure
	body, result := r.conn.get(ctx, at.URL()+path)
	t.sessions.observe(secure.ConnectionState(), result.Err, dialed)
	return body, result
}
