package fleet

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Roots holds the trusted CAs and their revocation lists.
//
// The fleet's own CA, an [Authority], may certify anyone. There is normally one, and two during CA rotation. An issuer
// is online, and every cluster can use it. So its CAs may certify only regions and directors, and sign no revocation list.
type Roots struct {
	pool  *x509.CertPool // of certs
	certs []*x509.Certificate
	ids   []string

	jobs, issuerOperators bool
	*changing
}

// changing is the part of [Roots] that changes at run time, and that its views share.
type changing struct {
	revoked atomic.Pointer[revocations]

	mu      sync.Mutex // held to replace issuers
	issuers atomic.Pointer[issuerCAs]
}

// issuerCAs is immutable.
type issuerCAs struct {
	certs []*x509.Certificate
	pool  *x509.CertPool // also has the fleet's own CAs, whose keys an issuer may have been given
}

// issuerID stands for all issuers in [Roots.IDs]. An issuer replaces its CA certificate unattended, which must not make a
// member's files those of another fleet.
const issuerID = "issuer"

// NewRoots returns Roots that trust the given CAs.
func NewRoots(authorities ...*Authority) *Roots {
	r := &Roots{pool: x509.NewCertPool(), changing: new(changing)}
	for _, a := range authorities {
		r.pool.AddCert(a.cert)
		r.certs = append(r.certs, a.cert)
		sum := sha256.Sum256(a.cert.Raw)
		r.ids = append(r.ids, hex.EncodeToString(sum[:8]))
	}
	r.issuers.Store(&issuerCAs{pool: r.pool})
	return r
}

// WithJobs returns a view of r that also accepts the certificates of jobs. It shares r's revocation lists.
func (r *Roots) WithJobs() *Roots {
	view := *r
	view.jobs = true
	return &view
}

// WithIssuerOperators returns a view of r in which an issuer may, or may not, certify operators and jobs.
func (r *Roots) WithIssuerOperators(allowed bool) *Roots {
	view := *r
	view.issuerOperators = allowed
	return &view
}

// IssuerMakesOperators returns the setting of [Roots.WithIssuerOperators].
func (r *Roots) IssuerMakesOperators() bool { return r != nil && r.issuerOperators }

// HasOperators reports whether any CA may certify an operator.
func (r *Roots) HasOperators() bool { return len(r.certs) > 0 || r.issuerOperators }

// addIssuers trusts further CAs of an issuer, whatever their dates. cert-manager updates a member's copy of a renewed CA
// certificate only with the member's own, which can be after the copy has expired.
func (r *Roots) addIssuers(cas []*x509.Certificate) {
	r.mu.Lock()
	defer r.mu.Unlock()
	old := r.issuers.Load()
	next := &issuerCAs{certs: slices.Clone(old.certs), pool: old.pool.Clone()}
	for _, ca := range cas {
		if !slices.ContainsFunc(next.certs, ca.Equal) {
			timeless := *ca
			timeless.NotBefore, timeless.NotAfter = time.Time{}, time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC)
			next.certs = append(next.certs, ca)
			next.pool.AddCert(&timeless)
		}
	}
	r.issuers.Store(next)
}

// TrustIssuersOf adds the issuer's CAs of other to r. It removes none, because the members that one has certified get
// their new certificates at different times. It returns the names of those whose keys other lacks.
func (r *Roots) TrustIssuersOf(other *Roots) (dropped []string) {
	theirs := other.issuers.Load().certs
	r.addIssuers(theirs)
	for _, ca := range r.issuers.Load().certs {
		hasItsKey := func(x *x509.Certificate) bool {
			return bytes.Equal(x.RawSubjectPublicKeyInfo, ca.RawSubjectPublicKeyInfo)
		}
		if !slices.ContainsFunc(theirs, hasItsKey) {
			dropped = append(dropped, ca.Subject.String())
		}
	}
	return dropped
}

// IDs returns a hexadecimal SHA-256 prefix of each of the fleet's own CA certificates, and one more ID if an issuer is trusted.
func (r *Roots) IDs() []string {
	switch {
	case r == nil:
		return nil
	case len(r.issuers.Load().certs) > 0:
		return append(slices.Clone(r.ids), issuerID)
	default:
		return slices.Clone(r.ids)
	}
}

// Created returns when the fleet's own CA became valid or, without one, when the issuer's oldest did.
func (r *Roots) Created() time.Time {
	if ca := r.LastToExpire(); ca != nil {
		return ca.NotBefore
	}
	var oldest time.Time
	for i, ca := range r.issuers.Load().certs {
		if i == 0 || ca.NotBefore.Before(oldest) {
			oldest = ca.NotBefore
		}
	}
	return oldest
}

// ReplacesCA reports whether the fleet's own CA is being replaced.
func (r *Roots) ReplacesCA() bool { return len(r.certs) > 1 }

// ClientCAs returns the CA pool to advertise to TLS clients. Their certificates must still be
// checked with [Roots.Verify].
func (r *Roots) ClientCAs() *x509.CertPool { return r.issuers.Load().pool.Clone() }

// Equal reports whether both have the same CAs of the fleet's own.
func (r *Roots) Equal(other *Roots) bool {
	if r == nil || other == nil {
		return r == other
	}
	return r.pool.Equal(other.pool)
}

// Verify parses a [Cert.DER] and checks that it was issued by a trusted CA, is valid at now and is not
// revoked. The error wraps ErrRefused.
func (r *Roots) Verify(der []byte, now time.Time) (*Cert, error) {
	c, err := r.VerifyIssued(der, now)
	if err == nil {
		err = r.checkRevoked(c)
	}
	if err != nil {
		return nil, err
	}
	return c, nil
}

func (r *Roots) checkRevoked(c *Cert) error {
	if r.Revoked(c) {
		return fmt.Errorf("%w: the certificate of %s %q was revoked", ErrRefused, c.Role, c.Name)
	}
	return nil
}

// VerifyIssued is like [Roots.Verify], but accepts a revoked certificate. Use it only for a signature that is known
// to precede the revocation.
func (r *Roots) VerifyIssued(der []byte, now time.Time) (*Cert, error) {
	chain, err := x509.ParseCertificates(der)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w: not a certificate: %w", ErrRefused, err)
	case len(chain) == 0:
		return nil, fmt.Errorf("%w: not a certificate", ErrRefused)
	case len(chain) > 1:
		return r.verifySigningChain(chain, now)
	}
	c, err := certFromX509(chain[0])
	if err == nil {
		err = r.checkHolder(c, now)
	}
	if err == nil {
		err = checkPath(c, chain, r.pool, now)
	}
	if err != nil {
		return nil, err
	}
	return c, nil
}

// checkHolder checks a certificate's role, and also its validity period, for a clearer error than x509 gives.
func (r *Roots) checkHolder(c *Cert, now time.Time) error {
	switch {
	case c.FromIssuer && c.Role != RoleRegion && c.Role != RoleDirector && !r.issuerOperators:
		return fmt.Errorf("%w: an issuer made the certificate of %s %q, and may certify only regions and directors unless fleet.issuer_operators is set", ErrRefused, c.Role, c.Name)
	case c.Role.IsJob() && !r.jobs:
		return fmt.Errorf("%w: the credential %q is only for keys, teams, prices and routes", ErrRefused, c.Name)
	}
	return c.Valid(now)
}

// checkPath checks that one of roots has signed chain[0], which c describes, directly or through the rest of the chain.
func checkPath(c *Cert, chain []*x509.Certificate, roots *x509.CertPool, now time.Time) error {
	o := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool(), CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	for _, x := range chain[1:] {
		o.Intermediates.AddCert(x)
	}
	if _, err := chain[0].Verify(o); err != nil {
		return fmt.Errorf("%w: the certificate of %s %q was not issued by this fleet: %w", ErrRefused, c.Role, c.Name, err)
	}
	return nil
}
