package fleet

import (
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"
)

// ErrNoToken is wrapped by the errors of [ParseToken].
var ErrNoToken = errors.New("not a token signed by a fleet member")

// maxToken is the maximum token size in bytes. It holds the longest chain and a short
// message in base64. A usual one has 1 to 4 KB, and fits in a header or URL.
const maxToken = 12 << 10

// maxTokenCerts is the size of a [TokenVerifier]'s certificate cache.
const maxTokenCerts = 256

// Token is a self-contained signed message that includes the signer's certificate. Its text
// form is the message, certificate and signature in unpadded base64url (RFC 4648 section 5),
// separated by dots.
type Token struct {
	Message   []byte
	cert, sig []byte
}

// Token signs a message in the given domain and returns it as token text.
func (i *Identity) Token(domain Domain, message []byte) string {
	e := base64.RawURLEncoding
	return e.EncodeToString(message) + "." + e.EncodeToString(i.Cert.DER) + "." + e.EncodeToString(i.Sign(domain, message))
}

// ParseToken decodes a token without verifying it.
func ParseToken(text string) (Token, error) {
	parts := strings.Split(text, ".")
	if len(text) > maxToken || len(parts) != 3 {
		return Token{}, fmt.Errorf("%w: it has %d parts and %d bytes, want 3 parts and at most %d bytes", ErrNoToken, len(parts), len(text), maxToken)
	}
	var raw [3][]byte
	for i, p := range parts {
		var err error
		if raw[i], err = base64.RawURLEncoding.DecodeString(p); err != nil {
			return Token{}, fmt.Errorf("%w: %w", ErrNoToken, err)
		}
	}
	return Token{Message: raw[0], cert: raw[1], sig: raw[2]}, nil
}

// TokenVerifier verifies tokens and caches their certificates. It is safe for concurrent use.
type TokenVerifier struct {
	roots *Roots

	mu    sync.Mutex
	certs map[[sha256.Size]byte]*Cert
}

// NewTokenVerifier returns a verifier that trusts roots.
func NewTokenVerifier(roots *Roots) *TokenVerifier {
	return &TokenVerifier{roots: roots, certs: map[[sha256.Size]byte]*Cert{}}
}

// Verify checks the token's signature in the given domain and returns the signer's
// certificate. The error wraps [ErrRefused].
func (v *TokenVerifier) Verify(domain Domain, t Token, now time.Time) (*Cert, error) {
	cert, err := v.Cert(t.cert, now)
	if err != nil {
		return nil, err
	}
	return cert, cert.Verify(domain, t.Message, t.sig, now)
}

// Cert is [Roots.Verify] with a cache. Checking the CA's signature each time would double the
// cost of verifying a token.
func (v *TokenVerifier) Cert(der []byte, now time.Time) (*Cert, error) {
	sum := sha256.Sum256(der)
	v.mu.Lock()
	cert := v.certs[sum]
	v.mu.Unlock()
	if cert != nil && cert.Valid(now) == nil && !v.roots.Revoked(cert) {
		return cert, nil
	}
	cert, err := v.roots.Verify(der, now)
	if err != nil {
		return nil, err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if len(v.certs) >= maxTokenCerts {
		clear(v.certs)
	}
	v.certs[sum] = cert
	return cert, nil
}
