package probeclient

import (
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"time"
)

// verifyEvery is how long TLS sessions are resumed before a full handshake shows the server's certificate again.
// A certificate that expires needs none, because crypto/tls does not resume its sessions.
const verifyEvery = 30 * time.Second

// classicalCurves leave out the post-quantum key shares, which add 2.3 kB to a handshake. Probes need no lasting secrecy.
var classicalCurves = []tls.CurveID{tls.X25519, tls.CurveP256, tls.CurveP384, tls.CurveP521}

// sessions chooses between full and abbreviated TLS handshakes with one address.
type sessions struct {
	mu       sync.Mutex
	cache    tls.ClientSessionCache
	verified time.Time // start of the last full handshake that succeeded
	// rejected is set once the server has sent an alert, which may mean that it takes only post-quantum key shares.
	rejected bool
}

// configure returns the configuration of a new connection. A full handshake offers what a client would.
func (s *sessions) configure(trust *tls.Config, host string, now time.Time) *tls.Config {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := trust.Clone()
	switch {
	case now.Sub(s.verified) >= verifyEvery:
		s.cache = tls.NewLRUClientSessionCache(1)
	case !s.rejected:
		c.CurvePreferences = classicalCurves
	}
	c.ServerName, c.ClientSessionCache = host, s.cache
	return c
}

// observe records the outcome of a connection's first request.
func (s *sessions) observe(state tls.ConnectionState, err error, dialed time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var op *net.OpError
	var certificate *tls.CertificateVerificationError
	switch {
	case state.HandshakeComplete && !state.DidResume:
		s.verified = dialed
	case errors.As(err, &certificate):
		s.verified = time.Time{} // an older session must not hide it
	case errors.As(err, &op) && op.Op == "remote error" && dialed.Sub(s.verified) < verifyEvery:
		s.rejected = true
	}
}
