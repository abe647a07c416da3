package fleet

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

const (
	pemCert = "CERTIFICATE"
	pemKey  = "PRIVATE KEY" // PKCS #8, RFC 5958
)

var errNotAPair = errors.New("the private key does not match the certificate; check that the two files are a pair")

// MarshalPEM encodes the CA certificate and private key. The certificate is the public trust
// root for all members.
func (a *Authority) MarshalPEM() (cert, key []byte, err error) {
	return marshalPair(a.cert.Raw, a.key)
}

// ParseAuthority parses a fleet CA from its PEM certificate and private key.
func ParseAuthority(certPEM, keyPEM []byte) (*Authority, error) {
	x, err := parseCert(certPEM)
	if err != nil {
		return nil, fmt.Errorf("read fleet CA: %w", err)
	}
	if err := checkAuthority(x); err != nil {
		return nil, fmt.Errorf("read fleet CA: %w", err)
	}
	key, err := parseKey(keyPEM, x)
	if err != nil {
		return nil, fmt.Errorf("read fleet CA: %w", err)
	}
	return &Authority{cert: x, key: key}, nil
}

// ParseRoots parses one or more PEM fleet CA certificates. A CA whose key is not ed25519 counts as an issuer's.
func ParseRoots(certsPEM []byte) (*Roots, error) {
	cas, err := parseCAs(certsPEM)
	if err != nil {
		return nil, err
	}
	var authorities []*Authority
	var issuers []*x509.Certificate
	for _, x := range cas {
		if x.PublicKeyAlgorithm == x509.Ed25519 {
			authorities = append(authorities, &Authority{cert: x})
		} else {
			issuers = append(issuers, x)
		}
	}
	r := NewRoots(authorities...)
	r.addIssuers(issuers)
	return r, nil
}

// TrustIssuer adds the PEM certificates of an issuer's CAs to r.
func (r *Roots) TrustIssuer(certsPEM []byte) error {
	cas, err := parseCAs(certsPEM)
	r.addIssuers(cas)
	return err
}

func parseCAs(certsPEM []byte) (all []*x509.Certificate, err error) {
	for block, rest := pem.Decode(certsPEM); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != pemCert {
			return nil, fmt.Errorf("read fleet certificates: unexpected PEM block of type %q; provide only the fleet CA certificate, never its key", block.Type)
		}
		x, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("read fleet certificates: %w", err)
		}
		if !x.IsCA {
			return nil, fmt.Errorf("read fleet certificates: %q is not a fleet CA certificate", x.Subject.CommonName)
		}
		all = append(all, x)
	}
	if len(all) == 0 {
		return nil, errors.New("read fleet certificates: no PEM block found")
	}
	return all, nil
}

// MarshalPEM encodes the identity's certificate and private key.
func (i *Identity) MarshalPEM() (cert, key []byte, err error) {
	if i.Cert.FromIssuer {
		return nil, nil, errors.New("an issuer's certificate cannot be saved; copy its files")
	}
	return marshalPair(i.Cert.DER, i.key)
}

// ParseIdentity parses a PEM certificate and private key and verifies the certificate against
// roots at the given time. An issuer's certificate may be followed by its intermediate CAs.
func ParseIdentity(certPEM, keyPEM []byte, roots *Roots, now time.Time) (*Identity, error) {
	cert, chain, err := roots.verifyFile(certPEM, now)
	id := &Identity{Cert: cert}
	switch {
	case err != nil:
	case cert.FromIssuer:
		id, err = issuedIdentity(cert, chain, keyPEM)
	default:
		id.key, err = parseKey(keyPEM, chain[0])
	}
	if err != nil {
		return nil, fmt.Errorf("read identity: %w", err)
	}
	return id, nil
}

// VerifyFile is like [Roots.Verify] for the PEM file of a certificate's holder. The result describes the holder, and need
// not verify its signatures.
func (r *Roots) VerifyFile(certPEM []byte, now time.Time) (*Cert, error) {
	cert, _, err := r.verifyFile(certPEM, now)
	return cert, err
}

func (r *Roots) verifyFile(certPEM []byte, now time.Time) (cert *Cert, chain []*x509.Certificate, err error) {
	if chain, err = parseChain(certPEM); err != nil {
		return nil, nil, err
	}
	if !IsFromIssuer(chain[0]) {
		cert, err = r.Verify(chain[0].Raw, now)
		return cert, chain, err
	}
	if cert, err = r.verifyIssuerChain(chain, now); err == nil {
		err = r.checkRevoked(cert)
	}
	return cert, chain, err
}

// parseChain returns the certificates of a PEM file, which must have at least one.
func parseChain(text []byte) (chain []*x509.Certificate, err error) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != pemCert {
			continue
		}
		x, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		chain = append(chain, x)
	}
	if len(chain) == 0 {
		return nil, errors.New("no PEM block of type CERTIFICATE")
	}
	return chain, nil
}

// LoadRoots reads the trusted fleet CA certificates from a PEM file.
func LoadRoots(file string) (*Roots, error) {
	b, err := userfile.ReadPEM(file)
	if err != nil {
		return nil, fmt.Errorf("read fleet certificates: %w", err)
	}
	r, err := ParseRoots(b)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return r, nil
}

// LoadAuthority reads a fleet CA from its certificate and key files.
func LoadAuthority(certFile, keyFile string) (*Authority, error) {
	cert, key, err := loadPair(certFile, keyFile)
	if err != nil {
		return nil, fmt.Errorf("read fleet CA: %w", err)
	}
	a, err := ParseAuthority(cert, key)
	if err != nil {
		return nil, fmt.Errorf("%s, %s: %w", certFile, keyFile, err)
	}
	return a, nil
}

// LoadIdentity reads and verifies an identity from its certificate and key files.
func LoadIdentity(certFile, keyFile string, roots *Roots, now time.Time) (*Identity, error) {
	cert, key, err := loadPair(certFile, keyFile)
	if err != nil {
		return nil, fmt.Errorf("read identity: %w", err)
	}
	i, err := ParseIdentity(cert, key, roots, now)
	if err != nil {
		return nil, fmt.Errorf("%s, %s: %w", certFile, keyFile, err)
	}
	return i, nil
}

// PEMs is a certificate and private key that can be saved as PEM files.
// [Authority] and [Identity] implement it.
type PEMs interface {
	MarshalPEM() (cert, key []byte, err error)
}

// Save writes the certificate and key to new files with mode 0600. It never overwrites a file,
// because a lost CA key cannot be recovered.
func Save(p PEMs, certFile, keyFile string) error {
	cert, key, err := p.MarshalPEM()
	if err != nil {
		return fmt.Errorf("save: %w", err)
	}
	if err := WriteNew(keyFile, key); err != nil {
		return err
	}
	if err := WriteNew(certFile, cert); err != nil {
		return errors.Join(err, os.Remove(keyFile)) // do not leave a key without its certificate
	}
	return nil
}

// WriteNew writes and syncs a new file with mode 0600. It fails if the file exists.
func WriteNew(file string, b []byte) error {
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, os.ErrExist) {
		return fmt.Errorf("save %s: file exists; move it or choose another name", file)
	}
	if err != nil {
		return fmt.Errorf("save: %w", err)
	}
	_, err = f.Write(b)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return fmt.Errorf("save %s: %w", file, err)
	}
	return nil
}

func loadPair(certFile, keyFile string) (cert, key []byte, err error) {
	if cert, err = userfile.ReadPEM(certFile); err != nil {
		return nil, nil, err
	}
	if key, err = userfile.ReadPEM(keyFile); err != nil {
		return nil, nil, err
	}
	return cert, key, nil
}

func marshalPair(der []byte, key ed25519.PrivateKey) (certPEM, keyPEM []byte, err error) {
	if key == nil {
		return nil, nil, errors.New("the private key is not loaded")
	}
	pkcs8, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, nil, fmt.Errorf("encode the private key: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: pemCert, Bytes: der}), pem.EncodeToMemory(&pem.Block{Type: pemKey, Bytes: pkcs8}), nil
}

func parseCert(b []byte) (*x509.Certificate, error) {
	block, _ := pem.Decode(b)
	if block == nil || block.Type != pemCert {
		return nil, errors.New("no PEM block of type CERTIFICATE")
	}
	return x509.ParseCertificate(block.Bytes)
}

func parseKey(b []byte, cert *x509.Certificate) (ed25519.PrivateKey, error) {
	block, _ := pem.Decode(b)
	if block == nil || block.Type != pemKey {
		return nil, errors.New("no PEM block of type PRIVATE KEY")
	}
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("parse private key: %w", err)
	}
	key, ok := parsed.(ed25519.PrivateKey)
	if !ok {
		return nil, errors.New("the private key is not ed25519")
	}
	if pub, ok := cert.PublicKey.(ed25519.PublicKey); !ok || !pub.Equal(key.Public()) {
		return nil, errNotAPair
	}
	return key, nil
}

func checkAuthority(x *x509.Certificate) error {
	if !x.IsCA {
		return fmt.Errorf("%q is not a fleet CA certificate", x.Subject.CommonName)
	}
	if _, ok := x.PublicKey.(ed25519.PublicKey); !ok {
		return fmt.Errorf("the key of fleet %q is %s, want ed25519", x.Subject.CommonName, x.PublicKeyAlgorithm)
	}
	return nil
}
