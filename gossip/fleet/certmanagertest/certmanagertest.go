// Package certmanagertest stands in for cert-manager's CA issuer in tests. It signs only what a Certificate can ask for,
// with cert-manager's defaults: a new RSA key of 2048 bits in PKCS #1, no extended usages, and 90 days from now.
package certmanagertest

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net"
	"net/url"
	"slices"
	"time"
)

// Spec is the part of a Certificate's spec that determines the certificate.
type Spec struct {
	CommonName  string   `json:"commonName"`
	DNSNames    []string `json:"dnsNames"`
	IPAddresses []net.IP `json:"ipAddresses"`
	URIs        []string `json:"uris"`
	Usages      []string `json:"usages"`
	IsCA        bool     `json:"isCA"`
	Duration    string   `json:"duration"`
	PrivateKey  Key      `json:"privateKey"`
}

// Key is a Certificate's privateKey.
type Key struct {
	Algorithm string `json:"algorithm"`
	Encoding  string `json:"encoding"`
	Size      int    `json:"size"`
}

// Secret holds what cert-manager writes for a Certificate. That of a CA is an issuer.
type Secret struct {
	Cert, Key, CA []byte // tls.crt, tls.key and ca.crt

	cert   *x509.Certificate
	signer crypto.Signer
}

// RootCA returns the Secret of a root CA that something else has made.
func RootCA(cert, key []byte) (*Secret, error) {
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil, err
	}
	return &Secret{Cert: cert, Key: key, CA: cert, cert: pair.Leaf, signer: pair.PrivateKey.(crypto.Signer)}, nil
}

// SelfSigned issues a certificate as a selfSigned issuer does.
func SelfSigned(spec Spec, now time.Time) (*Secret, error) { return new(Secret).Issue(spec, now) }

// Issue issues a certificate with a new key, as a CA issuer with this Secret does.
func (ca *Secret) Issue(spec Spec, now time.Time) (*Secret, error) {
	signer, key, err := spec.PrivateKey.generate()
	if err != nil {
		return nil, err
	}
	return ca.Reissue(&Secret{Key: key, signer: signer}, spec, now)
}

// Reissue is like [Secret.Issue] with the key of an earlier Secret, as under rotationPolicy: Never. An empty ca self-signs.
func (ca *Secret) Reissue(earlier *Secret, spec Spec, now time.Time) (*Secret, error) {
	template, err := spec.template(now)
	if err != nil {
		return nil, err
	}
	s := &Secret{Key: earlier.Key, signer: earlier.signer}
	der, err := x509.CreateCertificate(rand.Reader, template, cmp.Or(ca.cert, template), s.signer.Public(), cmp.Or(ca.signer, s.signer))
	if err != nil {
		return nil, err
	}
	s.Cert, s.CA = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), ca.CA
	if ca.cert == nil {
		s.CA = s.Cert
	} else if !slices.Equal(ca.Cert, ca.CA) { // tls.crt has the intermediate CAs, but not the root
		s.Cert = append(s.Cert, ca.Cert...)
	}
	s.cert, err = x509.ParseCertificate(der)
	return s, err
}

func (s *Spec) template(now time.Time) (*x509.Certificate, error) {
	lifetime, err := time.ParseDuration(cmp.Or(s.Duration, "2160h"))
	if err != nil || lifetime < time.Hour {
		return nil, fmt.Errorf("the duration %q is not an hour or more", s.Duration)
	}
	x := &x509.Certificate{
		Subject: pkix.Name{CommonName: s.CommonName}, DNSNames: s.DNSNames, IPAddresses: s.IPAddresses,
		NotBefore: now, NotAfter: now.Add(lifetime), BasicConstraintsValid: true, IsCA: s.IsCA,
	}
	for _, text := range s.URIs {
		u, err := url.Parse(text)
		if err != nil || u.String() != text { // cert-manager would find the certificate out of date, again and again
			return nil, fmt.Errorf("the URI %q does not survive parsing", text)
		}
		x.URIs = append(x.URIs, u)
	}
	if s.IsCA {
		x.KeyUsage = x509.KeyUsageCertSign
	}
	usages := s.Usages
	if len(usages) == 0 {
		usages = []string{"digital signature", "key encipherment"}
	}
	for _, usage := range usages {
		switch usage {
		case "digital signature":
			x.KeyUsage |= x509.KeyUsageDigitalSignature
		case "key encipherment":
			x.KeyUsage |= x509.KeyUsageKeyEncipherment
		case "server auth":
			x.ExtKeyUsage = append(x.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
		case "client auth":
			x.ExtKeyUsage = append(x.ExtKeyUsage, x509.ExtKeyUsageClientAuth)
		default:
			return nil, fmt.Errorf("unknown usage %q", usage)
		}
	}
	return x, nil
}

func (k Key) generate() (signer crypto.Signer, text []byte, err error) {
	block := &pem.Block{Type: "PRIVATE KEY"}
	switch k.Algorithm {
	case "", "RSA":
		signer, err = rsa.GenerateKey(rand.Reader, cmp.Or(k.Size, 2048))
	case "ECDSA":
		curves := map[int]elliptic.Curve{0: elliptic.P256(), 256: elliptic.P256(), 384: elliptic.P384(), 521: elliptic.P521()}
		signer, err = ecdsa.GenerateKey(curves[k.Size], rand.Reader)
	case "Ed25519":
		_, signer, err = ed25519.GenerateKey(rand.Reader)
	default:
		err = fmt.Errorf("unknown algorithm %q", k.Algorithm)
	}
	if err != nil {
		return nil, nil, err
	}
	rsaKey, isRSA := signer.(*rsa.PrivateKey)
	ecKey, isEC := signer.(*ecdsa.PrivateKey)
	switch {
	case isRSA && k.Encoding != "PKCS8":
		block.Type, block.Bytes = "RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(rsaKey)
	case isEC && k.Encoding != "PKCS8":
		block.Type = "EC PRIVATE KEY"
		block.Bytes, err = x509.MarshalECPrivateKey(ecKey)
	default:
		block.Bytes, err = x509.MarshalPKCS8PrivateKey(signer)
	}
	return signer, pem.EncodeToMemory(block), err
}
