package autotls

import (
	"context"
	"crypto/tls"
	"slices"
	"sync"

	"github.com/mholt/acmez/v3"
	"github.com/mholt/acmez/v3/acme"
)

// alpnSolver proves names in handshakes on the gateway's own port (RFC 8737). It implements acmez.Solver.
type alpnSolver struct {
	pending sync.Map // the *tls.Config for each name that is being proved
}

func (s *alpnSolver) Present(_ context.Context, c acme.Challenge) error {
	proof, err := acmez.TLSALPN01ChallengeCert(c)
	if err == nil {
		s.pending.Store(c.Identifier.Value, &tls.Config{
			Certificates: []tls.Certificate{*proof}, NextProtos: []string{acmez.ACMETLS1Protocol}, MinVersion: tls.VersionTLS12,
		})
	}
	return err
}

func (s *alpnSolver) CleanUp(_ context.Context, c acme.Challenge) error {
	s.pending.Delete(c.Identifier.Value)
	return nil
}

// configFor is for [tls.Config.GetConfigForClient]. It returns nil unless the client is an authority that validates a name.
func (s *alpnSolver) configFor(hello *tls.ClientHelloInfo) (config *tls.Config, _ error) {
	if slices.Equal(hello.SupportedProtos, []string{acmez.ACMETLS1Protocol}) {
		pending, _ := s.pending.Load(hello.ServerName)
		config, _ = pending.(*tls.Config)
	}
	return config, nil
}
