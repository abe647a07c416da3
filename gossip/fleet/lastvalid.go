package fleet

import (
	"crypto/x509"
	"encoding/pem"
	"slices"
	"time"
)

// This file lets a member verify its own files after their certificates have expired. It is not for anything
// that a peer sends.

// LastValid returns now or, if a certificate or the fleet's CA has expired, the last time at which both were valid. The
// certificate is in DER or PEM form.
func LastValid(cert []byte, roots *Roots, now time.Time) time.Time {
	if block, _ := pem.Decode(cert); block != nil {
		cert = block.Bytes
	}
	x, err := x509.ParseCertificate(cert)
	if err != nil || len(roots.IDs()) == 0 {
		return now // verification reports the error
	}
	return slices.MinFunc([]time.Time{now, x.NotAfter, roots.LastToExpire().NotAfter}, time.Time.Compare)
}
