package fleet

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"math/big"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"time"
)

// backdate is how long before issuance a certificate becomes valid, to allow for clock skew.
const backdate = time.Hour

// hostPattern matches the hosts that a status can carry. A certificate for any other would be useless.
var hostPattern = regexp.MustCompile(`^[A-Za-z0-9_.:-]+$`)

// Authority is the fleet's certificate authority (CA). Keep its key offline; members need only
// the certificate.
type Authority struct {
	cert *x509.Certificate
	key  ed25519.PrivateKey
}

// NewAuthority creates a fleet CA with an ed25519 key and a self-signed certificate, valid
// from an hour before now until now plus lifetime.
func NewAuthority(name string, now time.Time, lifetime time.Duration) (*Authority, error) {
	if name == "" || lifetime <= 0 {
		return nil, fmt.Errorf("create fleet CA %q: a name and a positive lifetime are required, got lifetime %v", name, lifetime)
	}
	pub, priv, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("create fleet CA %q: %w", name, err)
	}
	template := &x509.Certificate{
		SerialNumber: serial(),
		Subject:      pkix.Name{CommonName: name, Organization: []string{"rhumb fleet"}},
		NotBefore:    now.Add(-backdate), NotAfter: now.Add(lifetime),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true,
		KeyUsage: x509.KeyUsageCertSign,
	}
	cert, err := create(template, template, pub, priv)
	if err != nil {
		return nil, fmt.Errorf("create fleet CA %q: %w", name, err)
	}
	return &Authority{cert: cert, key: priv}, nil
}

// Name returns the fleet's display name.
func (a *Authority) Name() string { return a.cert.Subject.CommonName }

// NotAfter returns the time at which the CA expires. Every certificate that it
// issued stops being valid then too.
func (a *Authority) NotAfter() time.Time { return a.cert.NotAfter }

// Request describes a certificate to issue.
type Request struct {
	Role Role
	// Name is a lower-case DNS label: the region's ID, the director's or
	// operator's name.
	Name string
	// Grant limits what a region may publish and must allow at least one endpoint. It must be
	// empty for directors and operators.
	Grant Grant
	// Lifetime is the validity period. Zero means until the CA expires.
	Lifetime time.Duration
}

// Issue generates a key pair and signs a certificate for it.
func (a *Authority) Issue(r Request, now time.Time) (*Identity, error) {
	pub, priv, err := ed25519.GenerateKey(rand.Reader)
	var cert *Cert
	if err == nil {
		cert, err = a.certify(r, pub, now)
	}
	if err != nil {
		return nil, fmt.Errorf("issue a certificate for %s %q: %w", r.Role, r.Name, err)
	}
	return &Identity{Cert: cert, key: priv}, nil
}

func (a *Authority) certify(r Request, pub ed25519.PublicKey, now time.Time) (*Cert, error) {
	if err := a.check(r, now); err != nil {
		return nil, err
	}
	grant, err := r.Grant.extension()
	if err != nil {
		return nil, err
	}
	notAfter := a.cert.NotAfter
	if r.Lifetime > 0 {
		notAfter = now.Add(r.Lifetime)
	}
	template := &x509.Certificate{
		SerialNumber: serial(),
		Subject:      pkix.Name{CommonName: string(r.Role) + " " + r.Name, Organization: []string{a.Name()}},
		NotBefore:    now.Add(-backdate), NotAfter: notAfter,
		URIs:                  []*url.URL{subject(r.Role, r.Name)},
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth},
		ExtraExtensions:       []pkix.Extension{grant},
	}
	x, err := create(template, a.cert, pub, a.key)
	if err != nil {
		return nil, err
	}
	return certFromX509(x)
}

func (a *Authority) check(r Request, now time.Time) error {
	if err := checkSubject(r.Role, r.Name); err != nil {
		return err
	}
	switch {
	case a.key == nil:
		return errors.New("the fleet's private key is not loaded")
	case r.Lifetime < 0:
		return fmt.Errorf("lifetime %v must not be negative", r.Lifetime)
	case now.Add(r.Lifetime).After(a.cert.NotAfter):
		return fmt.Errorf("the fleet CA certificate expires at %s, before the requested lifetime of %v ends; choose a shorter lifetime", a.cert.NotAfter.Format(time.RFC3339), r.Lifetime)
	}
	return r.Grant.checkFor(r.Role)
}

// checkFor returns an error unless a holder with the given role can use the grant.
func (g *Grant) checkFor(role Role) error {
	empty := len(g.Endpoints) == 0 && len(g.Prefixes) == 0 && g.MaxSlots == 0 && len(g.Geographies) == 0
	switch {
	case role == RoleRegion && len(g.Endpoints) == 0:
		return errors.New("a region certificate must allow at least one endpoint")
	case role != RoleRegion && !empty:
		return fmt.Errorf("endpoints, address blocks, geographies and slots apply only to regions, not to role %s", role)
	}
	for _, e := range g.Endpoints {
		if !hostPattern.MatchString(e.Host) {
			return fmt.Errorf("endpoint %s: the host must be one name or IP address, without wildcards or other special characters; list each endpoint that the region publishes", e.URL())
		}
		if slices.ContainsFunc(e.Addrs, func(x netip.Addr) bool { return !x.IsValid() || x.Is4In6() }) {
			return fmt.Errorf("endpoint %s has an invalid or IPv4-mapped IPv6 address", e.URL())
		}
	}
	return nil
}

// create signs a certificate and parses the result, so that callers see exactly what peers
// will.
func create(template, parent *x509.Certificate, pub ed25519.PublicKey, signer ed25519.PrivateKey) (*x509.Certificate, error) {
	der, err := x509.CreateCertificate(rand.Reader, template, parent, pub, signer)
	if err != nil {
		return nil, fmt.Errorf("sign the certificate: %w", err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("parse the signed certificate: %w", err)
	}
	return cert, nil
}

// serial returns a random 127-bit serial number, which is unique without tracking issued
// certificates. RFC 5280 section 4.1.2.2 allows 20 bytes.
func serial() *big.Int {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails; see crypto/rand
	b[0] &= 0x7f
	b[15] |= 1
	return new(big.Int).SetBytes(b[:])
}
