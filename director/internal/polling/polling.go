// Package polling keeps a connection open to each member that a director polls. A poll of an idle member takes a few
// hundred bytes, whereas a new connection takes a mutual TLS handshake, or two over a link, of 5 kB each.
package polling

import (
	"context"
	"errors"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/net/etag"
)

// Connections holds up to two idle connections to each member. It is safe for concurrent use.
type Connections struct {
	dial func(ctx context.Context, member string) (net.Conn, error)

	mu sync.Mutex
	to map[string]*transport
}

// transport sends requests to one member.
type transport struct {
	http.Transport
	tagged etag.Transport
}

// New returns Connections that use dial, which opens a secure connection to a member.
func New(dial func(ctx context.Context, member string) (net.Conn, error)) *Connections {
	return &Connections{dial: dial, to: map[string]*transport{}}
}

// To returns the transport for https requests to a member. Its connections have no deadline, so each request needs one.
// It replaces a connection that the member has closed. After a failed request, call [Connections.Close].
func (c *Connections) To(member string) http.RoundTripper {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.to[member] == nil {
		t := &transport{Transport: http.Transport{
			DialTLSContext:     func(ctx context.Context, _, _ string) (net.Conn, error) { return c.open(ctx, member) },
			DisableCompression: true,
		}}
		t.tagged.Next, c.to[member] = &t.Transport, t
	}
	return &c.to[member].tagged
}

func (c *Connections) open(ctx context.Context, member string) (net.Conn, error) {
	conn, err := c.dial(ctx, member)
	if err != nil {
		return nil, err
	}
	if err := conn.SetDeadline(time.Time{}); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

// Close closes the connection to a member, and cancels a dial that has outlived its request.
func (c *Connections) Close(member string) {
	c.closeIf(func(name string) bool { return name == member })
}

// Keep closes the connections to all members but the given ones.
func (c *Connections) Keep(members ...string) {
	c.closeIf(func(name string) bool { return !slices.Contains(members, name) })
}

func (c *Connections) closeIf(matches func(member string) bool) {
	var closing []*transport
	c.mu.Lock()
	for name, t := range c.to {
		if matches(name) {
			closing = append(closing, t)
			delete(c.to, name)
		}
	}
	c.mu.Unlock()
	for _, t := range closing {
		t.CloseIdleConnections() // may block on TLS's closing alert
	}
}
