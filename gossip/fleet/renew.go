package fleet

import (
	"crypto/x509"
	"fmt"
	"slices"
	"time"
)

// Renew issues a new key and certificate with the role, name and grant of the PEM certificate old,
// which may have expired. The new certificate is valid for lifetime, or until the CA expires if that is
// sooner. Renew fails with an error that wraps [ErrRefused] unless roots trusts old and has not revoked it.
func (a *Authority) Renew(old []byte, roots *Roots, lifetime time.Duration, now time.Time) (renewed *Identity, previous *Cert, err error) {
	x, err := parseCert(old)
	if err != nil {
		return nil, nil, fmt.Errorf("read certificate: %w", err)
	}
	// Verify the certificate as of a time at which both it and the CA were valid.
	at := x.NotAfter
	if at.After(a.cert.NotAfter) {
		at = a.cert.NotAfter
	}
	if previous, err = roots.Verify(x.Raw, at); err != nil {
		return nil, nil, err
	}
	left := a.cert.NotAfter.Sub(now)
	if left <= 0 {
		return nil, nil, fmt.Errorf("the fleet CA certificate expired at %s; create a new CA with rhumb keygen fleet", a.cert.NotAfter.Format(time.RFC3339))
	}
	renewed, err = a.Issue(Request{Role: previous.Role, Name: previous.Name, Grant: previous.Grant, Lifetime: min(lifetime, left)}, now)
	return renewed, previous, err
}

// RenewalDue reports whether a certificate with the given validity period should have been renewed by
// now: in its last 30 days, or in the last quarter of a shorter life. Automatic issuers commonly renew
// when a third is left, so a certificate that they manage is due only if they fail.
func RenewalDue(notBefore, notAfter, now time.Time) bool {
	return notAfter.Sub(now) < min(30*24*time.Hour, notAfter.Sub(notBefore)/4)
}

// LastToExpire returns the trusted CA certificate that expires last. While a CA is being replaced, that
// is the new one. It returns nil if only an issuer is trusted. The caller must not modify it.
func (r *Roots) LastToExpire() *x509.Certificate {
	if len(r.certs) == 0 {
		return nil
	}
	return slices.MaxFunc(r.certs, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
}
