package fleet

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"time"
)

// This file handles the certificates of an issuer such as cert-manager, whose keys are usually RSA keys. Those sign too
// slowly for every spilled request, and their signatures do not fit in gossip's metadata. So the holder derives an ed25519
// key from its files, and certifies that with its own key. It presents this chain:
//
//	signing certificate, holder's certificate, intermediate CAs
//
// Agents that share the files get the same chain. Only the holder's certificate gives rights.

const (
	// IssuerSkew is how long before its start an issuer's certificate is accepted. cert-manager does not backdate, and a
	// peer whose clock is behind would refuse a new certificate.
	IssuerSkew = 5 * time.Minute

	// maxChain is the maximum size of a chain in bytes. It leaves room for three intermediate CAs with 4096-bit keys.
	maxChain = 8 << 10

	minRSABits = 2048

	signingKeyInfo = "rhumb signing key v1"
)

// IsFromIssuer reports whether a holder's certificate lacks the extension that an [Authority] adds.
func IsFromIssuer(x *x509.Certificate) bool { return !slices.ContainsFunc(x.Extensions, isGrant) }

// verifySigningChain verifies a chain that starts with a signing certificate.
func (r *Roots) verifySigningChain(chain []*x509.Certificate, now time.Time) (*Cert, error) {
	c, err := r.verifyIssuerChain(chain[1:], now)
	if err != nil {
		return nil, err
	}
	signing := chain[0]
	key, ok := signing.PublicKey.(ed25519.PublicKey)
	if !ok || signing.Subject.CommonName != signingKeyInfo || chain[1].CheckSignature(signing.SignatureAlgorithm, signing.RawTBSCertificate, signing.Signature) != nil {
		return nil, fmt.Errorf("%w: %s %q has not certified the signing key", ErrRefused, c.Role, c.Name)
	}
	return withSigningKey(c, key, chain)
}

// withSigningKey completes the result of verifyIssuerChain.
func withSigningKey(c *Cert, key ed25519.PublicKey, chain []*x509.Certificate) (*Cert, error) {
	c.key = key
	for _, x := range chain {
		c.DER = append(c.DER, x.Raw...)
	}
	if len(c.DER) > maxChain {
		return nil, fmt.Errorf("%w: the certificate of %s %q takes %d bytes with its CAs, at most %d allowed", ErrRefused, c.Role, c.Name, len(c.DER), maxChain)
	}
	return c, nil
}

// verifyIssuerChain verifies a holder's certificate and the intermediate CAs that follow it. The result has no signing key.
func (r *Roots) verifyIssuerChain(chain []*x509.Certificate, now time.Time) (*Cert, error) {
	x := chain[0]
	rsaKey, isRSA := x.PublicKey.(*rsa.PublicKey)
	switch {
	case x.IsCA:
		return nil, fmt.Errorf("%w: got a fleet CA certificate, want a region, director or operator certificate", ErrRefused)
	case !IsFromIssuer(x):
		return nil, fmt.Errorf("%w: a certificate of rhumb keygen cannot certify another key", ErrRefused)
	case isRSA && rsaKey.N.BitLen() < minRSABits:
		return nil, fmt.Errorf("%w: the certificate's RSA key has %d bits, want at least %d", ErrRefused, rsaKey.N.BitLen(), minRSABits)
	}
	holder, err := parseURINames(x.URIs)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrRefused, err)
	}
	// The ID comes from what the issuer has signed. Otherwise a holder could take another's ID, or fill its peers' stores.
	c := &Cert{
		Role: holder.Role, Name: holder.Name, Grant: holder.Grant, KeyID: keyIDOf(x.RawTBSCertificate), FromIssuer: true,
		NotBefore: x.NotBefore, NotAfter: x.NotAfter, serial: x.SerialNumber.String(),
	}
	for _, ca := range chain[1:] {
		if ca.NotAfter.Before(c.NotAfter) {
			c.NotAfter = ca.NotAfter
		}
	}
	if err := r.checkHolder(c, now); err != nil {
		return nil, err
	}
	if now.Before(x.NotBefore) { // by less than IssuerSkew
		now = x.NotBefore
	}
	if err := checkPath(c, chain, r.issuers.Load().pool, now); err != nil {
		return nil, err
	}
	return c, nil
}

// issuedIdentity derives a signing key for the holder of a chain, which c describes.
func issuedIdentity(c *Cert, chain []*x509.Certificate, keyPEM []byte) (*Identity, error) {
	own, secret, err := parseIssuedKey(keyPEM, chain[0])
	if err != nil {
		return nil, err
	}
	seed, err := hkdf.Key(sha256.New, secret, chain[0].RawTBSCertificate, signingKeyInfo, ed25519.SeedSize)
	if err != nil {
		return nil, fmt.Errorf("derive the signing key: %w", err)
	}
	id := &Identity{key: ed25519.NewKeyFromSeed(seed)}
	public := id.key.Public().(ed25519.PublicKey)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: signingKeyInfo},
		NotBefore: chain[0].NotBefore, NotAfter: chain[0].NotAfter,
	}
	// Without a source of randomness, ECDSA signs deterministically too (RFC 6979), so a reload finds the chain unchanged.
	der, err := x509.CreateCertificate(nil, template, chain[0], public, own)
	if err != nil {
		return nil, fmt.Errorf("certify the signing key: %w", err)
	}
	chain = slices.Insert(chain, 0, &x509.Certificate{Raw: der})
	for _, x := range chain {
		id.chain = append(id.chain, x.Raw)
	}
	id.Cert, err = withSigningKey(c, public, chain)
	return id, err
}

// parseIssuedKey returns the private key of cert, in any of cert-manager's encodings, and a secret that does not depend on
// the encoding.
func parseIssuedKey(text []byte, cert *x509.Certificate) (key crypto.Signer, secret []byte, err error) {
	var parsed any
	err = errors.New("no PEM block with a private key")
	for block, rest := pem.Decode(text); block != nil && err != nil; block, rest = pem.Decode(rest) {
		switch block.Type {
		case pemKey:
			parsed, err = x509.ParsePKCS8PrivateKey(block.Bytes)
		case "RSA PRIVATE KEY":
			parsed, err = x509.ParsePKCS1PrivateKey(block.Bytes)
		case "EC PRIVATE KEY":
			parsed, err = x509.ParseECPrivateKey(block.Bytes)
		}
	}
	if err != nil {
		return nil, nil, fmt.Errorf("parse private key: %w", err)
	}
	switch k := parsed.(type) {
	case *rsa.PrivateKey:
		if k.PublicKey.Equal(cert.PublicKey) {
			return k, k.D.Bytes(), nil
		}
	case *ecdsa.PrivateKey:
		if k.PublicKey.Equal(cert.PublicKey) {
			secret, err = k.Bytes()
			return k, secret, err
		}
	case ed25519.PrivateKey:
		if k.Public().(ed25519.PublicKey).Equal(cert.PublicKey) {
			return k, k.Seed(), nil
		}
	}
	return nil, nil, errNotAPair
}
