package fleet

import (
	"bytes"
	"crypto/x509"
	"slices"
	"time"
)

// This file lets a member verify a certificate that has expired since it proved something, such as its own or a stored one.
// It is not for new proofs from a peer.

// LastValid returns now or, if a certificate or one of its CAs has expired, the last time at which all were valid. The
// certificate is a PEM file or a [Cert.DER].
func LastValid(cert []byte, roots *Roots, now time.Time) time.Time {
	chain, err := x509.ParseCertificates(cert)
	if err != nil {
		chain, err = parseChain(cert)
	}
	if err != nil || len(chain) == 0 || len(roots.IDs()) == 0 {
		return now // verification reports the error
	}
	if !IsFromIssuer(chain[0]) {
		chain = chain[:1]
	}
	ends := []time.Time{now}
	for _, x := range chain {
		ends = append(ends, x.NotAfter)
	}
	signedLast := func(ca *x509.Certificate) bool { return bytes.Equal(ca.RawSubject, chain[len(chain)-1].RawIssuer) }
	if slices.ContainsFunc(roots.certs, signedLast) {
		ends = append(ends, roots.LastToExpire().NotAfter)
	}
	return slices.MinFunc(ends, time.Time.Compare)
}
