package fleet

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"time"
)

const (
	pemRevoked = "X509 CRL" // RFC 7468 section 7

	// MaxRevoked is the maximum size of a revocation list in bytes, about 1,500 entries. Every
	// member stores and forwards the list.
	MaxRevoked = 64 << 10
)

// Revoked is an X.509 certificate revocation list (RFC 5280 section 5) signed by the fleet CA.
// It supersedes lists with a lower number.
type Revoked struct {
	// Number increases with each list that a CA issues.
	Number uint64
	// DER is the encoded list.
	DER []byte

	issuer  int // index into Roots.certs
	serials map[string]bool
	list    *x509.RevocationList
}

// Count returns the number of revoked certificates and retired name servers.
func (l *Revoked) Count() int { return len(l.serials) }

// revocations holds the newest list of each CA, or nil, indexed like Roots.certs.
type revocations []*Revoked

// Revoke signs a new revocation list with the entries of the previous list and
// the given PEM certificates. For the first list, previous is nil.
func (a *Authority) Revoke(previous *Revoked, certsPEM [][]byte, now time.Time) (*Revoked, error) {
	return a.Retire(previous, certsPEM, nil, now)
}

// Retire is like [Authority.Revoke], and also lists the host names of a retired director's name servers.
func (a *Authority) Retire(previous *Revoked, certsPEM [][]byte, nameServers []string, now time.Time) (*Revoked, error) {
	if a.key == nil {
		return nil, errors.New("revoke certificates: the fleet's private key is not loaded")
	}
	var entries []x509.RevocationListEntry
	number := int64(1)
	if previous != nil {
		number = int64(previous.Number) + 1
		entries = previous.list.RevokedCertificateEntries
	}
	serials := make([]*big.Int, 0, len(certsPEM)+len(nameServers))
	for _, host := range nameServers {
		serials = append(serials, nameServerSerial(host))
	}
	for _, text := range certsPEM {
		x, err := parseCert(text)
		if err == nil {
			err = x.CheckSignatureFrom(a.cert)
		}
		if err != nil {
			return nil, fmt.Errorf("revoke certificates: not a certificate of this fleet: %w", err)
		}
		if x.Equal(a.cert) {
			return nil, errors.New("revoke certificates: the fleet CA certificate cannot be revoked; if its key is compromised, create a new CA and make it the only one in fleet.ca_file")
		}
		serials = append(serials, x.SerialNumber)
	}
	for _, serial := range serials {
		if previous == nil || !previous.serials[serial.String()] {
			entries = append(entries, x509.RevocationListEntry{SerialNumber: serial, RevocationTime: now})
		}
	}
	issuer := *a.cert
	//  Package x509 signs a list only if the issuer has this key usage, which the CA certificate lacks.
	// Setting it on a copy is enough, because ParseRevoked checks only the signature.
	issuer.KeyUsage |= x509.KeyUsageCRLSign
	der, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{
		Number: big.NewInt(number), ThisUpdate: now, NextUpdate: a.cert.NotAfter, RevokedCertificateEntries: entries,
	}, &issuer, a.key)
	if err != nil {
		return nil, fmt.Errorf("revoke certificates: %w", err)
	}
	return NewRoots(a).ParseRevoked(der)
}

// nameServerSerial returns the serial number that stands for a retired name server in a list. As an ordinary entry, it
// is stored, forwarded and kept in later lists by all releases.
func nameServerSerial(host string) *big.Int {
	sum := sha256.Sum256([]byte("retired name server " + strings.ToLower(strings.TrimSuffix(host, "."))))
	return new(big.Int).SetBytes(sum[:16])
}

// MarshalPEM encodes the list as PEM.
func (l *Revoked) MarshalPEM() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: pemRevoked, Bytes: l.DER})
}

// ParseRevoked parses a DER or PEM revocation list and checks that a trusted CA signed it. The
// error wraps ErrRefused.
func (r *Roots) ParseRevoked(text []byte) (*Revoked, error) {
	if block, _ := pem.Decode(text); block != nil && block.Type == pemRevoked {
		text = block.Bytes
	}
	if len(text) > MaxRevoked {
		return nil, fmt.Errorf("%w: revocation list is %d bytes, at most %d allowed", ErrRefused, len(text), MaxRevoked)
	}
	list, err := x509.ParseRevocationList(text)
	if err != nil {
		return nil, fmt.Errorf("%w: parse revocation list: %w", ErrRefused, err)
	}
	issuer := slices.IndexFunc(r.certs, func(x *x509.Certificate) bool {
		return x.CheckSignature(list.SignatureAlgorithm, list.RawTBSRevocationList, list.Signature) == nil
	})
	if issuer < 0 || list.Number == nil || !list.Number.IsInt64() || list.Number.Sign() <= 0 {
		return nil, fmt.Errorf("%w: revocation list is not signed by this fleet or has no valid number", ErrRefused)
	}
	out := &Revoked{Number: list.Number.Uint64(), DER: slices.Clone(text), issuer: issuer, serials: map[string]bool{}, list: list}
	for _, e := range list.RevokedCertificateEntries {
		out.serials[e.SerialNumber.String()] = true
	}
	return out, nil
}

// Revoke installs l if it is newer than its CA's current list and reports whether it did. The
// change affects every user of r.
func (r *Roots) Revoke(l *Revoked) bool {
	for {
		old := r.revoked.Load()
		next := make(revocations, len(r.certs))
		if old != nil {
			copy(next, *old)
		}
		if have := next[l.issuer]; have != nil && have.Number >= l.Number {
			return false
		}
		next[l.issuer] = l
		if r.revoked.CompareAndSwap(old, &next) {
			return true
		}
	}
}

// Continues returns an error unless l equals or extends its CA's current list.
// To extend the list, l must have a higher number and contain all of its
// entries.
func (r *Roots) Continues(l *Revoked) error {
	for _, have := range r.RevokedLists() {
		if have.issuer != l.issuer || bytes.Equal(have.DER, l.DER) {
			continue
		}
		if l.Number <= have.Number {
			return fmt.Errorf("%w: the fleet has revocation list number %d, and number %d is not newer; extend the current list (rhumb keygen revoke --list)", ErrRefused, have.Number, l.Number)
		}
		for serial := range have.serials {
			if !l.serials[serial] {
				return fmt.Errorf("%w: the list omits a certificate revoked by the fleet's list number %d; extend the current list (rhumb keygen revoke --list)", ErrRefused, have.Number)
			}
		}
	}
	return nil
}

// Revoked reports whether a certificate is revoked.
func (r *Roots) Revoked(c *Cert) bool {
	return slices.ContainsFunc(r.RevokedLists(), func(l *Revoked) bool { return l.serials[c.serial] })
}

// Retired reports whether [Authority.Retire] has listed the name server with this full host name.
func (r *Roots) Retired(nameServer string) bool {
	serial := nameServerSerial(nameServer).String()
	return slices.ContainsFunc(r.RevokedLists(), func(l *Revoked) bool { return l.serials[serial] })
}

// RevokedLists returns the current revocation lists, at most one per CA.
func (r *Roots) RevokedLists() []*Revoked {
	lists := r.revoked.Load()
	if lists == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(*lists), func(l *Revoked) bool { return l == nil })
}
