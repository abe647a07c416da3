package fleet

import (
	"crypto/tls"
	"fmt"
	"time"
)

// Mutual returns a mutual TLS configuration for either side of a connection. The peer's
// certificate must be valid, unrevoked and accepted by allow. Host names are not checked,
// because fleet certificates name members rather than hosts.
func Mutual(self func() *Identity, roots *Roots, now func() time.Time, allow func(*Cert) error) *tls.Config {
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		ClientAuth:             tls.RequireAnyClientCert,
		InsecureSkipVerify:     true, // VerifyConnection verifies the peer on both sides
		SessionTicketsDisabled: true,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			return new(self().TLS()), nil
		},
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return new(self().TLS()), nil
		},
		VerifyConnection: func(s tls.ConnectionState) error {
			if len(s.PeerCertificates) == 0 {
				return fmt.Errorf("%w: no certificate", ErrRefused)
			}
			cert, err := roots.Verify(PeerDER(&s), now())
			if err != nil {
				return err
			}
			return allow(cert)
		},
	}
}
