package scaffold

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/daemon/autotls"
	"github.com/rhumb-lb/rhumb/internal/certificates/certseries"
	"github.com/rhumb-lb/rhumb/internal/certificates/renewal"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// tlsCA is the base name of the private CA that signs the gateways' certificate. It is separate from the
// fleet's CA, because many clients do not support that one's ed25519 keys.
const tlsCA = "tls-ca"

// gatewayRenewal is the remaining lifetime of its first certificate below which a run renews the gateways' series. Other
// programs use only the first, so a yearly run must leave it valid until the next.
const gatewayRenewal = 400 * day

// signer is a certificate and its private key.
type signer struct {
	cert *x509.Certificate
	key  crypto.Signer
	ends time.Time // the expiry of cert, or of the series that it begins
}

// template returns the fields that all certificates share. They are backdated to tolerate clock skew.
func (k *keyStore) template(name string, lifetime time.Duration) *x509.Certificate {
	return &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, NotBefore: k.now.Add(-time.Hour), NotAfter: k.now.Add(lifetime),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		BasicConstraintsValid: true,
	}
}

// ensureTLS creates the TLS certificates that the kind of deployment needs.
func (k *keyStore) ensureTLS(s *Spec) (err error) {
	if err := k.widenCA(s); err != nil {
		return err
	}
	switch {
	case s.Deploy != DeployJoin && s.ACME != "":
		return k.ensureAdminCert(s)
	case s.Deploy != DeployJoin:
		return errors.Join(k.ensureAdminCert(s), k.ensureGatewayCert(s))
	case s.ACME == "" && !k.has(tlsCA+".crt"):
		_, err = k.ensureCA(s)
	}
	return err
}

// ensureAdminCert creates the admin API's self-signed certificate. Clients use it as their CA file.
func (k *keyStore) ensureAdminCert(s *Spec) error {
	if k.has("admin.crt") {
		return nil
	}
	return k.createAdminCert("*."+s.Namespace+".svc", "*."+s.Zone, "*.region."+s.Zone)
}

func (k *keyStore) createAdminCert(names ...string) error {
	t := k.template("rhumb-admin", CALifetime)
	t.DNSNames = append([]string{"rhumb-admin", "localhost"}, names...)
	t.IPAddresses = []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback}
	return k.createSelfSigned("admin", t)
}

// hosts returns the names under which clients and other regions reach the gateways and the redirector.
func (s *Spec) hosts() []string {
	return append([]string{s.Zone, "*." + s.Zone, "*.region." + s.Zone, "*.route." + s.Zone}, s.hostsOutsideZone()...)
}

func (s *Spec) hostsOutsideZone() (names []string) {
	for _, r := range s.Regions {
		if r.Host != "" {
			names = append(names, r.Host)
		}
	}
	return names
}

// listenerNames returns the names of a joined machine's certificate. The wildcard for models also matches route.<zone>,
// so a machine without a director gets the names of the fleet's models and of the requested labels in its place.
func (s *Spec) listenerNames(m Machine, labels []string) (names []string) {
	if r := m.Region; r != nil {
		names = autotls.GatewayNames(s.Zone, r.Name, s.host(r)).Hosts
	}
	if d := m.Director; d != nil {
		return append(names, autotls.RedirectorNames(s.Zone, d.Name).Hosts...)
	}
	names = slices.DeleteFunc(names, func(name string) bool { return name == "*."+s.Zone })
	for _, model := range s.Models { // all of them, because a region forwards requests for those that it lacks
		labels = append(labels, cmp.Or(model.Host, core.ModelName(model.Name).Label()))
	}
	for _, label := range slices.Compact(slices.Sorted(slices.Values(labels))) {
		if labelPattern().MatchString(label) && core.ReservedLabel(label) == "" {
			names = append(names, label+"."+s.Zone)
		}
	}
	return names
}

// ensureGatewayCert creates or renews the certificate of the gateways and the redirector. A renewal keeps
// the key. A certificate that the private CA did not issue is the user's own, and is only checked.
func (k *keyStore) ensureGatewayCert(s *Spec) error {
	if !k.has("tls.crt") {
		ca, err := k.ensureCA(s)
		if err != nil {
			return err
		}
		return k.createPair("tls", func(key crypto.Signer) ([]byte, error) { return k.signSeries(s.hosts(), key.Public(), ca) })
	}
	current, err := k.loadPair("tls")
	if err != nil {
		return err
	}
	missing := slices.DeleteFunc(s.hosts(), func(name string) bool {
		return current.cert.VerifyHostname(strings.Replace(name, "*", "any-name", 1)) == nil
	})
	if ca, err := k.loadPair(tlsCA); err == nil && current.cert.CheckSignatureFrom(ca.cert) == nil {
		endsEarly := k.lifetime == 0 && current.ends.Before(ca.cert.NotAfter)
		if len(missing) == 0 && !endsEarly && current.cert.NotAfter.Sub(k.now) > gatewayRenewal {
			return nil
		}
		cert, err := k.signSeries(s.hosts(), current.key.Public(), ca)
		if err != nil {
			return err
		}
		k.record("tls.crt")
		return writeFile(k.path("tls.crt"), cert)
	}
	switch {
	case len(missing) > 0:
		k.warnings = append(k.warnings, fmt.Sprintf("%s is not valid for %s; replace it", k.path("tls.crt"), strings.Join(missing, ", ")))
	case current.cert.Subject.CommonName == renewal.PrivateSubject && current.ends.Sub(k.now) <= gatewayRenewal:
		k.warnings = append(k.warnings, fmt.Sprintf("%s expires on %s; to renew it, put the CA's key at %s and run this command again",
			k.path("tls.crt"), current.ends.Format(time.DateOnly), k.path(tlsCA+".key")))
	}
	return nil
}

// ensureCA returns the private CA, which it creates if necessary.
func (k *keyStore) ensureCA(s *Spec) (*signer, error) {
	if !k.has(tlsCA + ".crt") {
		t := k.template("Rhumb private CA", CALifetime)
		t.Subject.OrganizationalUnit = []string{s.Zone}
		t.IsCA, t.MaxPathLenZero, t.KeyUsage = true, true, x509.KeyUsageCertSign
		confine(t, s)
		if err := k.createSelfSigned(tlsCA, t); err != nil {
			return nil, err
		}
	}
	return k.loadPair(tlsCA)
}

func (k *keyStore) createSelfSigned(name string, t *x509.Certificate) error {
	return k.createPair(name, func(key crypto.Signer) ([]byte, error) {
		der, err := x509.CreateCertificate(rand.Reader, t, t, key.Public(), key)
		return encodeCert(der), err
	})
}

// createPair writes a new key to NAME.key, and the result of certify to NAME.crt.
func (k *keyStore) createPair(name string, certify func(key crypto.Signer) ([]byte, error)) error {
	if k.has(name + ".key") {
		return fmt.Errorf("%s is missing, but its key exists; restore the certificate, or move %s away to get a new pair", k.path(name+".crt"), k.path(name+".key"))
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	cert, err := certify(key)
	if err != nil {
		return err
	}
	text, err := encodeKey(key)
	if err != nil {
		return err
	}
	if err := k.create(name+".key", text); err != nil {
		return err
	}
	return k.create(name+".crt", cert)
}

// loadPair reads NAME.crt and NAME.key.
func (k *keyStore) loadPair(name string) (*signer, error) {
	cert, certErr := k.read(name + ".crt")
	key, keyErr := k.read(name + ".key")
	if err := errors.Join(certErr, keyErr); err != nil {
		return nil, err
	}
	series, err := certseries.Parse(cert, key)
	if err != nil {
		return nil, fmt.Errorf("%s and %s: %w; use a certificate and its key in PEM format", k.path(name+".crt"), k.path(name+".key"), err)
	}
	return &signer{series[0].Leaf, series[0].PrivateKey.(crypto.Signer), series.Last().NotAfter}, nil // every key type that tls parses is a Signer
}

// signSeries returns a gateway's certificates. They last until the CA expires or, if members' certificates have a lifetime of
// their own, at least as long as those.
func (k *keyStore) signSeries(names []string, key crypto.PublicKey, ca *signer) ([]byte, error) {
	end := ca.cert.NotAfter
	if k.now.After(end) {
		return nil, fmt.Errorf("the private CA expired on %s; move %s and any %s away, run rhumb init, and give clients the new CA",
			end.Format(time.DateOnly), k.path(tlsCA+".*"), k.path("tls.*"))
	}
	t := k.template(renewal.PrivateSubject, certseries.Lifetime)
	t.DNSNames = names
	if wanted := t.NotBefore.Add(max(certseries.Lifetime, k.lifetime+day)); k.lifetime > 0 && wanted.Before(end) {
		end = wanted
	}
	var series [][]byte
	for _, period := range certseries.Plan(t.NotBefore, end) {
		t.NotBefore = period.NotBefore
		t.NotAfter = period.NotAfter
		der, err := x509.CreateCertificate(rand.Reader, t, ca.cert, key, ca.key)
		if err != nil {
			return nil, err
		}
		series = append(series, der)
	}
	return certseries.Encode(series), nil
}

func encodeCert(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

func encodeKey(key crypto.Signer) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), err
}
