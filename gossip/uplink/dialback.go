package uplink

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
)

const (
	// ask is what a director sends over a link for a second stream, and what that begins with,
	// before the agent's name. No message of gossip begins so.
	ask = "\x00"
	// callTimeout bounds a second stream from its beginning to its end.
	callTimeout = 10 * time.Second
)

// errNoLink is the error of calling whom there is no stream to.
var errNoLink = errors.New("no open link to the member")

// Call has a linked agent open a second stream, by which this side asks it something as by one
// that it had opened itself. It lasts for ten seconds.
func (h *Hub) Call(ctx context.Context, name string) (net.Conn, error) {
	h.mu.Lock()
	l := h.links[name]
	h.mu.Unlock()
	if l == nil {
		return nil, errNoLink
	}
	l.put(ask, []byte(ask))
	select {
	case c := <-l.called:
		return c, nil
	case <-l.done:
		return nil, errNoLink
	case <-ctx.Done():
		return nil, fmt.Errorf("wait for the agent to dial back: %w", ctx.Err())
	}
}

// called hands a second stream to who waits for it, and reports whether somebody does.
func (h *Hub) called(name string, conn net.Conn) bool {
	h.mu.Lock()
	l := h.links[name]
	h.mu.Unlock()
	if l == nil {
		return false
	}
	_ = conn.SetDeadline(time.Now().Add(callTimeout))
	select {
	case l.called <- conn:
		return true
	default: // whoever asked has gone
		return false
	}
}

// answer opens a second stream to a director, and gives it to who answers its questions.
func (h *Hub) answer(ctx context.Context, to netip.AddrPort, dial Dialer) error {
	secure, _, err := h.connect(ctx, to.String(), dial)
	if err != nil {
		return err
	}
	if err := writeFrame(secure, []byte(ask+h.opts.Name)); err != nil {
		return errors.Join(err, secure.Close())
	}
	_ = secure.SetDeadline(time.Now().Add(callTimeout))
	h.opts.Serve(secure)
	return nil
}

// answers opens a second stream each time that it is asked for, until asked is closed.
func (h *Hub) answers(ctx context.Context, asked <-chan struct{}, p Peer, dial Dialer) {
	for range asked {
		if err := h.answer(ctx, p.Addr, dial); err != nil {
			h.opts.Log.Info("failed to dial back to director", "of", p.Name, "err", err)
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
	secure := tls.Client(conn, h.tls(fleet.RoleDirector, &p.Cert))
	if err := secure.HandshakeContext(ctx); err != nil {
		return nil, Peer{}, errors.Join(err, conn.Close())
	}
	p.Name = p.Cert.Name
	return secure, p, nil
}
