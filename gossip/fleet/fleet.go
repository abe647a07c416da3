// Package fleet implements the fleet's PKI. An offline CA key (the fleet key) issues a
// certificate to each region, director and operator, which sign their records with it.
// Verifiers need only the CA certificate, and the gossip key alone is not enough to
// impersonate a region.
//
// Certificates are X.509 with ed25519 keys (RFC 8410), so one certificate serves for records,
// TLS and overrides and can be inspected with openssl. Permissions are stored in a custom
// extension; see [Grant].
//
// An issuer such as cert-manager can certify members too. issuer.go gives such a member an ed25519 key, and urinames.go
// reads its permissions. roots.go decides whom a CA may certify, and revoke.go lists the certificates that are revoked.
package fleet

import (
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Role is the kind of holder that a certificate names: a region, a director, an operator or a job.
type Role string

// Certificate roles. All agents of a region share the region's certificate.
const (
	RoleRegion   Role = "region"
	RoleDirector Role = "director"
	RoleOperator Role = "operator"
)

// The roles of jobs, such as those of a CI system. Only [Roots.WithJobs] accepts them.
const (
	RoleAccessEditor Role = "access-editor" // may change keys, teams, prices and routes
	RoleAccessReader Role = "access-reader" // may only read them
)

// IsJob reports whether r is one of the roles of jobs.
func (r Role) IsJob() bool { return r == RoleAccessEditor || r == RoleAccessReader }

// ErrRefused is wrapped by all certificate and signature verification errors.
var ErrRefused = errors.New("refused")

// ErrExpired is wrapped, along with [ErrRefused], by the error for an expired certificate.
var ErrExpired = errors.New("expired")

// KeyID identifies a public key by the first 8 bytes of the SHA-256 of its
// SubjectPublicKeyInfo, or of all that an issuer has signed. It is used only for lookup, never as proof, so 8 bytes suffice.
type KeyID [8]byte

// String returns the key ID in hexadecimal.
func (k KeyID) String() string { return hex.EncodeToString(k[:]) }

func keyIDOf(der []byte) KeyID {
	sum := sha256.Sum256(der)
	return KeyID(sum[:8])
}

// Domain separates signatures by purpose so that one cannot be reused in another context.
// Domains are constants and must not contain NUL.
type Domain string

// EnvelopeDomain is the signature domain of gossip envelopes.
const EnvelopeDomain Domain = "rhumb envelope v1"

// MemberDomain is the signature domain of member metadata.
const MemberDomain Domain = "rhumb member v1"

// input returns the bytes to sign: the domain, a NUL and the message.
func (d Domain) input(message []byte) []byte {
	return slices.Concat([]byte(d), []byte{0}, message)
}

// Cert is a verified fleet certificate. It is immutable.
type Cert struct {
	Role  Role
	Name  string
	Grant Grant
	KeyID KeyID
	// NotBefore and NotAfter are the first and last times at which the
	// certificate is valid.
	NotBefore, NotAfter time.Time
	// DER is the encoded certificate. With FromIssuer it is a chain, whose certificates follow each other.
	DER []byte
	// FromIssuer is set if an issuer such as cert-manager made the certificate.
	FromIssuer bool

	serial string
	key    ed25519.PublicKey
}

// Verify checks that the certificate is valid at now and that sig is its signature over
// message in the domain. The error wraps ErrRefused.
func (c *Cert) Verify(domain Domain, message, sig []byte, now time.Time) error {
	if err := c.Valid(now); err != nil {
		return err
	}
	if len(sig) != ed25519.SignatureSize || !ed25519.Verify(c.key, domain.input(message), sig) {
		return fmt.Errorf("%w: invalid signature for %s %q", ErrRefused, c.Role, c.Name)
	}
	return nil
}

// Valid returns an error wrapping ErrRefused if now is outside the validity period.
func (c *Cert) Valid(now time.Time) error {
	switch {
	case now.After(c.NotAfter) && c.FromIssuer:
		return fmt.Errorf("%w: the certificate of %s %q %w at %s; check why its issuer has not renewed it", ErrRefused, c.Role, c.Name, ErrExpired, c.NotAfter.Format(time.RFC3339))
	case now.After(c.NotAfter) && c.Role.IsJob():
		return fmt.Errorf("%w: the credential %q %w at %s; make another with rhumb keygen credential", ErrRefused, c.Name, ErrExpired, c.NotAfter.Format(time.RFC3339))
	case now.After(c.NotAfter):
		return fmt.Errorf("%w: the certificate of %s %q %w at %s; renew it with rhumb invite and rhumb join if its machine joined, or else with rhumb renew", ErrRefused, c.Role, c.Name, ErrExpired, c.NotAfter.Format(time.RFC3339))
	case now.Before(c.NotBefore) && (!c.FromIssuer || now.Before(c.NotBefore.Add(-IssuerSkew))):
		return fmt.Errorf("%w: the certificate of %s %q is not valid before %s; check this machine's clock", ErrRefused, c.Role, c.Name, c.NotBefore.Format(time.RFC3339))
	}
	return nil
}

// Owns reports whether a member name is the certificate's name, optionally followed by a slash
// and a suffix, such as "eu-west/agent-1" for region eu-west.
func (c *Cert) Owns(member string) bool {
	rest, ok := strings.CutPrefix(member, c.Name)
	return ok && (rest == "" || rest[0] == '/')
}

// Identity is a certificate and its private key.
type Identity struct {
	Cert *Cert

	key   ed25519.PrivateKey
	chain [][]byte // the certificates in Cert.DER, if there are several
}

// Sign signs a message in the given domain.
func (i *Identity) Sign(domain Domain, message []byte) []byte {
	return ed25519.Sign(i.key, domain.input(message))
}

// DeriveSecret returns 32 bytes that only holders of the private key can compute.
// They reveal nothing about the key or about the secrets of other domains.
func (i *Identity) DeriveSecret(domain Domain) []byte {
	mac := hmac.New(sha256.New, i.key.Seed())
	mac.Write(domain.input(nil))
	return mac.Sum(nil)
}

// TLS returns the identity as a TLS client or server certificate.
func (i *Identity) TLS() tls.Certificate {
	if i.chain != nil {
		return tls.Certificate{Certificate: i.chain, PrivateKey: i.key}
	}
	return tls.Certificate{Certificate: [][]byte{i.Cert.DER}, PrivateKey: i.key}
}

// PeerDER returns what the peer of a TLS connection has presented, in the form of [Cert.DER].
func PeerDER(s *tls.ConnectionState) (der []byte) {
	for _, x := range s.PeerCertificates {
		der = append(der, x.Raw...)
	}
	return der
}

// certFromX509 extracts the role, name and grant from an [Authority]'s certificate without verifying it.
func certFromX509(x *x509.Certificate) (*Cert, error) {
	key, ok := x.PublicKey.(ed25519.PublicKey)
	switch {
	case !ok:
		return nil, fmt.Errorf("%w: the certificate's key is %s, want ed25519", ErrRefused, x.PublicKeyAlgorithm)
	case x.IsCA:
		return nil, fmt.Errorf("%w: got a fleet CA certificate, want a region, director or operator certificate", ErrRefused)
	case len(x.URIs) != 1:
		return nil, fmt.Errorf("%w: the certificate has %d URI names, want one like rhumb://region/eu-west", ErrRefused, len(x.URIs))
	}
	role, name, err := parseSubject(x.URIs[0])
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrRefused, err)
	}
	grant, err := readGrant(x)
	if err != nil {
		return nil, fmt.Errorf("%w: the certificate of %s %q: %w", ErrRefused, role, name, err)
	}
	return &Cert{
		Role: role, Name: name, Grant: grant, KeyID: keyIDOf(x.RawSubjectPublicKeyInfo),
		NotBefore: x.NotBefore, NotAfter: x.NotAfter, DER: slices.Clone(x.Raw),
		serial: x.SerialNumber.String(), key: key,
	}, nil
}

// subject returns the URI that names a certificate's holder. A DNS name would make the
// certificate valid for a web server of that name, and a common name has no field for the
// role.
func subject(role Role, name string) *url.URL {
	return &url.URL{Scheme: "rhumb", Host: string(role), Path: "/" + name}
}

func parseSubject(u *url.URL) (Role, string, error) {
	role, name := Role(u.Host), strings.TrimPrefix(u.Path, "/")
	if u.Scheme != "rhumb" || u.User != nil || u.RawQuery != "" || u.Fragment != "" {
		return "", "", fmt.Errorf("invalid URI name %q, want one like rhumb://region/eu-west", u)
	}
	return role, name, checkSubject(role, name)
}

// checkSubject validates a role and name. All names follow the rules for region IDs, so none
// ever needs quoting.
func checkSubject(role Role, name string) error {
	if role != RoleRegion && role != RoleDirector && role != RoleOperator && !role.IsJob() {
		return fmt.Errorf("invalid role %q, want region, director or operator", role)
	}
	if err := core.RegionID(name).Validate(); err != nil {
		return fmt.Errorf("name %q of a %s is not a lower-case DNS label (a-z, 0-9, inner hyphens)", name, role)
	}
	return nil
}
