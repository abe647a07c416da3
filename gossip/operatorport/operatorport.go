// Package operatorport lets operators and jobs share a member's gossip port, which other machines can reach even if its admin API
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
	"github.com/rhumb-lb/rhumb/internal/net/hairpin"
	"github.com/rhumb-lb/rhumb/internal/net/hostnet"
)

// A preface starts like a TLS handshake, which sets it apart from memberlist's streams, but has no TLS version.
const (
	operatorPreface = "\x16O"
	jobPreface      = "\x16J"
)

// timeout bounds connecting, and the wait for a preface.
const timeout = 5 * time.Second

// Split returns a handler that passes the connections of operators and of jobs to their functions, and all others unchanged.
func Split(operators, jobs, others func(net.Conn)) func(net.Conn) {
	return func(c net.Conn) {
		first := make([]byte, len(operatorPreface))
		_ = c.SetReadDeadline(time.Now().Add(timeout))
		_, err := io.ReadFull(c, first)
		_ = c.SetReadDeadline(time.Time{})
		switch {
		case err != nil:
			_ = c.Close()
		case string(first) == operatorPreface:
			operators(c)
		case string(first) == jobPreface:
			jobs(c)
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
	return transport(operatorPreface, operator, roots, func(c *fleet.Cert) bool { return c.Role == role && c.Name == name })
}

// JobTransport returns the transport by which a job calls any director of its fleet.
func JobTransport(job *fleet.Identity, roots *fleet.Roots) *http.Transport {
	return transport(jobPreface, job, roots, func(c *fleet.Cert) bool { return c.Role == fleet.RoleDirector })
}

func transport(preface string, caller *fleet.Identity, roots *fleet.Roots, isWanted func(*fleet.Cert) bool) *http.Transport {
	dial := hostnet.Dialer(&net.Dialer{Timeout: timeout})
	mutual := fleet.Mutual(func() *fleet.Identity { return caller }, roots, time.Now, func(c *fleet.Cert) error {
		if !isWanted(c) {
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
