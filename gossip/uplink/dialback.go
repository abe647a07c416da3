package uplink

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
)

const (
	// dialBackMarker is the message with which a director asks a linked agent to open a second
	// connection to it (a dial-back). On that connection, the agent sends the marker followed by its
	// name. No gossip message starts with this byte.
	dialBackMarker = "\x00"
	// callTimeout bounds the lifetime of a dial-back connection.
	callTimeout = 10 * time.Second
)

var errNoLink = errors.New("no open link to the member")

// Call asks a linked agent to dial back and returns that connection, which the caller can use
// as if it had dialed. It has a ten-second deadline.
func (h *Hub) Call(ctx context.Context, name string) (net.Conn, error) {
	// The caller is listed before the request is sent, because the agent may dial back at once.
	answer := make(chan net.Conn, 1)
	h.mu.Lock()
	l := h.links[name]
	if l != nil {
		l.callers = append(l.callers, answer)
	}
	h.mu.Unlock()
	if l == nil {
		return nil, errNoLink
	}
	defer h.hangUp(l, answer)
	l.put(dialBackMarker, []byte(dialBackMarker))
	select {
	case c := <-answer:
		return c, nil
	case <-l.done:
		return nil, errNoLink
	case <-ctx.Done():
		return nil, fmt.Errorf("wait for the agent to open a connection to this director: %w", ctx.Err())
	}
}

// hangUp removes a caller, and closes a connection that arrived too late for it.
func (h *Hub) hangUp(l *link, answer chan net.Conn) {
	h.mu.Lock()
	l.callers = slices.DeleteFunc(l.callers, func(c chan net.Conn) bool { return c == answer })
	h.mu.Unlock()
	select {
	case late := <-answer:
		_ = late.Close()
	default:
	}
}

// deliverDialBack passes a dial-back connection to a waiting Call and reports whether there was one.
func (h *Hub) deliverDialBack(name string, conn net.Conn) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	l := h.links[name]
	if l == nil || len(l.callers) == 0 {
		return false
	}
	_ = conn.SetDeadline(time.Now().Add(callTimeout))
	l.callers[0] <- conn
	l.callers = l.callers[1:]
	if len(l.callers) > 0 { // both sides merge requests that are pending at once
		l.put(dialBackMarker, []byte(dialBackMarker))
	}
	return true
}

// dialBack opens a second connection to a director and passes it to Options.Serve.
func (h *Hub) dialBack(ctx context.Context, to netip.AddrPort, dial Dialer) error {
	secure, _, err := h.connect(ctx, to.String(), dial)
	if err != nil {
		return err
	}
	if err := writeFrame(secure, []byte(dialBackMarker+h.opts.Name)); err != nil {
		return errors.Join(err, secure.Close())
	}
	_ = secure.SetDeadline(time.Now().Add(callTimeout))
	h.opts.Serve(secure)
	return nil
}

// dialBackLoop dials back once per request until the channel is closed.
func (h *Hub) dialBackLoop(ctx context.Context, requests <-chan struct{}, p Peer, dial Dialer) {
	for range requests {
		if err := h.dialBack(ctx, p.Addr, dial); err != nil {
			h.opts.Log.Info("failed to open the reverse connection that a director requested", "of", p.Name, "err", err)
		}
	}
}

// connect opens a stream to a director.
func (h *Hub) connect(ctx context.Context, address string, dial Dialer) (*tls.Conn, Peer, error) {
	conn, err := dial(ctx, address)
	if err != nil {
		return nil, Peer{}, err
	}
	_ = conn.SetDeadline(time.Now().Add(handshakeTimeout))
	p := Peer{Addr: addrOf(conn)}
	secure := tls.Client(conn, h.tls(&p.Cert, fleet.RoleDirector))
	if err := secure.HandshakeContext(ctx); err != nil {
		return nil, Peer{}, errors.Join(err, conn.Close())
	}
	p.Name = p.Cert.Name
	return secure, p, nil
}
