package fleet

import (
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"time"
)

// Certify is like [Authority.Issue] for a key that its holder keeps. csr is a DER certificate request (RFC 2986), of
// which only the key is used. Its signature must prove possession of that key, because members look certificates up by
// key, and a second certificate for somebody else's key would shadow theirs.
func (a *Authority) Certify(r Request, csr []byte, now time.Time) (*Cert, error) {
	pub, err := requestedKey(csr)
	var cert *Cert
	if err == nil {
		cert, err = a.certify(r, pub, now)
	}
	if err != nil {
		return nil, fmt.Errorf("issue a certificate for %s %q: %w", r.Role, r.Name, err)
	}
	return cert, nil
}

func requestedKey(csr []byte) (ed25519.PublicKey, error) {
	request, err := x509.ParseCertificateRequest(csr)
	if err == nil {
		err = request.CheckSignature()
	}
	if err != nil {
		return nil, fmt.Errorf("read the certificate request: %w", err)
	}
	pub, ok := request.PublicKey.(ed25519.PublicKey)
	if !ok {
		return nil, errors.New("the requested key is not ed25519")
	}
	return pub, nil
}

// TLS returns the CA as a TLS server certificate, with which it proves to a new member that it holds the fleet's key.
func (a *Authority) TLS() tls.Certificate {
	return tls.Certificate{Certificate: [][]byte{a.cert.Raw}, PrivateKey: a.key}
}
