// Package operatorport lets operators share a member's gossip port, which other machines can reach even if its admin API
// listens on loopback. A connection starts with two bytes, and continues with mutual TLS under the fleet's certificates.
package operatorport

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/hairpin"
	"github.com/rhumb-lb/rhumb/internal/hostnet"
)

// preface starts like a TLS handshake, which sets it apart from memberlist's streams, but has no TLS version.
const preface = "\x16O"

// timeout bounds connecting, and the wait for a preface.
const timeout = 5 * time.Second

// Split returns a handler that passes operators' connections to one function, and all others unchanged to the other.
func Split(operators, others func(net.Conn)) func(net.Conn) {
	return func(c net.Conn) {
		first := make([]byte, len(preface))
		_ = c.SetReadDeadline(time.Now().Add(timeout))
		_, err := io.ReadFull(c, first)
		_ = c.SetReadDeadline(time.Time{})
		switch {
		case err != nil:
			_ = c.Close()
		case string(first) == preface:
			operators(c)
		default:
			others(&rewound{c, io.MultiReader(bytes.NewReader(first), c)})
		}
	}
}

// rewound is a connection whose first bytes are read again.
type rewound struct {
	net.Conn
	all io.Reader
}

// Read implements net.Conn.
func (c *rewound) Read(b []byte) (int, error) { return c.all.Read(b) }

// Transport returns the transport by which an operator calls the named director, or an agent of the named region.
func Transport(operator *fleet.Identity, roots *fleet.Roots, role fleet.Role, name string) *http.Transport {
	dial := hostnet.Dialer(&net.Dialer{Timeout: timeout})
	mutual := fleet.Mutual(func() *fleet.Identity { return operator }, roots, time.Now, func(c *fleet.Cert) error {
		if c.Role != role || c.Name != name {
			return fmt.Errorf("%w: the peer is the %s %q", fleet.ErrRefused, c.Role, c.Name)
		}
		return nil
	})
	dialWithPreface := func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		if _, err := io.WriteString(c, preface); err != nil {
			return nil, errors.Join(err, c.Close())
		}
		return c, nil
	}
	return &http.Transport{DisableKeepAlives: true, DialTLSContext: hairpin.TLSDialer(dialWithPreface, mutual, timeout)}
}
