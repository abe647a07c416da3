package config

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/certificates/certseries"
	"github.com/rhumb-lb/rhumb/internal/certificates/renewal"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

// contents parses the referenced files in the same way as the daemon. Missing files were already reported.
func (c *checker) contents() {
	c.identity()
	checkContent(c, "gossip.key_file", c.cfg.Gossip.KeyFile, ReadRing, "copy the fleet's key file here, or create one with rhumb keygen gossip")
	const tokenRemedy = "write the token as the file's only line"
	token := checkContent(c, "admin.token_file", c.cfg.Admin.TokenFile, userfile.ReadLine, tokenRemedy)
	readToken := checkContent(c, "admin.read_token_file", c.cfg.Admin.ReadTokenFile, userfile.ReadLine, tokenRemedy)
	if token != "" && token == readToken {
		c.fail("admin.read_token_file", "contains the same token as admin.token_file, so it would allow changes", "write a different token to it")
	}
	checkContent(c, "fleet.gateway_ca_file", c.cfg.Fleet.GatewayCAFile, TrustAlso, "name the certificate of the CA that signed the gateways' certificates")
	c.keyPair("admin.tls", c.cfg.Admin.TLS)
	if d := c.cfg.Director; d != nil {
		c.keyPair("director.redirect.tls", d.Redirect.TLS)
		c.dnssecKeys(&c.cfg.Zone)
		checkContent(c, "director.dns.cookie_file", d.DNS.CookieFile, readCookies, "copy the file from another director, or create a shared one with openssl rand -hex 16")
		if path := "director.dns.update_keys_file"; c.readable(path, d.DNS.UpdateKeysFile) {
			if _, err := readUpdateKeys(d.DNS.UpdateKeysFile); err != nil {
				c.fail(path, err.Error(), "create one with tsig-keygen NAME") // its semicolons begin no remedy
			}
		}
		c.geoDatabases(&d.Geo)
	}
	if a := c.cfg.Agent; a != nil {
		c.keyPair("agent.tls", a.TLS)
		c.keys(a.Auth)
		c.upstreamFiles(a.Upstream)
		c.providerFiles(a.Providers)
		c.podFiles(a)
	}
}

// readable reports whether a setting names a file that can be read.
func (c *checker) readable(path, file string) bool { return file != "" && !c.unreadable[path] }

// checkContent returns what read makes of the file that a setting names, and reports its error. It returns the zero value
// if the setting is empty or the file is not to be read.
func checkContent[T any](c *checker, path, file string, read func(file string) (T, error), remedy string) (content T) {
	if c.skip || !c.readable(path, file) {
		return content
	}
	content, err := read(file)
	if err != nil {
		c.failWith(path, err, remedy)
	}
	return content
}

// identity checks the daemon's fleet certificate and key.
func (c *checker) identity() {
	f := c.cfg.Fleet
	roots := c.roots()
	text, x := c.certificate("fleet.cert_file", f.CertFile)
	c.revoked(roots)
	if roots == nil || x == nil {
		return
	}
	for _, u := range x.URIs {
		if u.Host == string(fleet.RoleDirector) {
			c.directorName = strings.TrimPrefix(u.Path, "/")
		}
	}
	validity := &x509.Certificate{NotBefore: x.NotBefore, NotAfter: x.NotAfter}
	if c.fromIssuer = fleet.IsFromIssuer(x) && len(x.URIs) > 0; c.fromIssuer {
		validity.NotBefore = x.NotBefore.Add(-fleet.IssuerSkew)
	}
	remake := "issue a new one: " + c.issuingCommand()
	renew := "issue a new one: " + c.installation().Member(c.memberName(), x.NotAfter, roots.LastToExpire())
	if !c.valid("fleet.cert_file", f.CertFile, validity, renew, c.fail) {
		return
	}
	validAt := fleet.LastValid(text, roots, c.now)
	cert, err := roots.VerifyFile(text, validAt)
	switch {
	case errors.As(err, new(x509.UnknownAuthorityError)):
		c.fail("fleet.cert_file", fmt.Sprintf("the certificate in %s was not signed by the CA in %s", f.CertFile, f.AnyCAFile()), "use a certificate from this fleet, or "+remake)
		return
	case err != nil:
		c.fail("fleet.cert_file", fmt.Sprintf("cannot use %s: %s", f.CertFile, reason(err)), remake)
		return
	}
	if !c.matchesRole(cert) {
		whose := "a director"
		if c.cfg.Agent != nil {
			whose = fmt.Sprintf("the agent of region %q", c.cfg.Agent.Region)
		}
		c.fail("fleet.cert_file", fmt.Sprintf("%s is the certificate of the %s %q, but this file is for %s", f.CertFile, cert.Role, cert.Name, whose), "use the matching certificate, or "+remake)
		return
	}
	c.certified = "director"
	if cert.Role == fleet.RoleRegion {
		c.certified = "agent"
	}
	if key := c.readPEM("fleet.key_file", f.KeyFile); key != nil {
		if _, err := fleet.ParseIdentity(text, key, roots, validAt); err != nil {
			c.fail("fleet.key_file", fmt.Sprintf("%s is not the private key of the certificate in %s", f.KeyFile, f.CertFile), "use a certificate and key that were made together")
		}
	}
	if c.cfg.Agent != nil && cert.Role == fleet.RoleRegion {
		c.granted(&cert.Grant)
	}
}

// revoked checks the list of revoked certificates.
func (c *checker) revoked(roots *fleet.Roots) {
	path, file := "fleet.revoked_file", c.cfg.Fleet.RevokedFile
	text := c.readPEM(path, file)
	if roots == nil || text == nil {
		return
	}
	list, err := roots.ParseRevoked(text)
	if err != nil {
		c.fail(path, fmt.Sprintf("cannot use %s: %s", file, reason(err)), "use a list created by rhumb keygen revoke")
		return
	}
	roots.Revoke(list)
}

func (c *checker) installation() renewal.Installation {
	return renewal.Of(c.fromIssuer, c.cfg.Fleet.CAFile)
}

// memberName returns the name of this daemon's region or director, for use in a command.
func (c *checker) memberName() string {
	if c.cfg.Agent != nil {
		return cmp.Or(c.cfg.Agent.Region, "NAME")
	}
	return cmp.Or(c.directorName, "NAME")
}

// issuingCommand returns the command line that issues this daemon's certificate.
func (c *checker) issuingCommand() string {
	if c.fromIssuer || c.cfg.Fleet.IssuerCAFile != "" {
		return "a Certificate as in docs/certificates.md#certificates-from-cert-manager"
	}
	if c.installation() == renewal.Joined {
		return "rhumb invite " + c.memberName() + ", and the printed rhumb join on this machine"
	}
	if c.cfg.Agent == nil {
		return "rhumb keygen director NAME"
	}
	command := "rhumb keygen region " + c.memberName()
	for _, e := range c.cfg.Agent.Endpoints {
		addrs := make([]string, len(e.Addresses))
		for i, a := range e.Addresses {
			addrs[i] = a.String()
		}
		command += " --endpoint " + e.URL
		if len(addrs) > 0 {
			command += "=" + strings.Join(addrs, ",")
		}
	}
	return command
}

// matchesRole reports whether cert belongs to the configured region or to a director. A file that
// configures both daemons may use either.
func (c *checker) matchesRole(cert *fleet.Cert) bool {
	if cert.Role == fleet.RoleDirector {
		return c.cfg.Director != nil
	}
	if cert.Role != fleet.RoleRegion || c.cfg.Agent == nil {
		return false
	}
	region := c.cfg.Agent.Region
	return cert.Name == region || core.RegionID(region).Validate() != nil // an invalid name was already reported
}

// roots reads the CA certificates of the fleet and of its issuer. It returns nil after a problem.
func (c *checker) roots() *fleet.Roots {
	const path = "fleet.issuer_ca_file"
	f := c.cfg.Fleet
	roots := c.ownRoots(f.CAFile)
	if f.IssuerCAFile == "" {
		return roots
	}
	if f.CAFile == "" {
		roots = fleet.NewRoots()
	}
	text := c.readPEM(path, f.IssuerCAFile)
	if roots == nil || text == nil {
		return nil
	}
	if err := roots.TrustIssuer(text); err != nil {
		c.fail(path, fmt.Sprintf("cannot use %s: %s", f.IssuerCAFile, reason(err)), "use the issuer's CA certificate, such as the ca.crt that cert-manager writes")
		return nil
	}
	return roots
}

// ownRoots reads the fleet's CA certificates. The file normally holds one certificate, and two during a CA
// rotation. The one that expires last counts.
func (c *checker) ownRoots(file string) *fleet.Roots {
	const path = "fleet.ca_file"
	text, first := c.certificate(path, file)
	if first == nil {
		return nil
	}
	roots, err := fleet.ParseRoots(text)
	if err != nil {
		c.fail(path, fmt.Sprintf("cannot use %s: %s", file, reason(err)), "use the fleet.pem created by rhumb keygen fleet")
		return nil
	}
	if ca := roots.LastToExpire(); ca != nil && !c.valid(path, file, ca, c.installation().CA(), c.fail) {
		return nil
	}
	return roots
}

// granted checks that the region's certificate allows the configured endpoints.
func (c *checker) granted(grant *fleet.Grant) {
	a := c.cfg.Agent
	for i, e := range a.Endpoints {
		at := index("agent.endpoints", i)
		parsed, err := core.ParseEndpoint(e.URL, e.Addresses...)
		if err != nil {
			continue // already reported
		}
		if err := grant.AllowsEndpoint(parsed); err != nil {
			c.fail(at+".url", fmt.Sprintf("the certificate in %s %s", c.cfg.Fleet.CertFile, strings.TrimPrefix(reason(err), "the certificate ")), "issue a certificate that allows it: "+c.issuingCommand())
		}
	}
}

// keyPair checks a TLS certificate and key. A daemon starts even if the certificate is not valid yet.
func (c *checker) keyPair(path string, t TLS) {
	certPath, keyPath := path+".cert_file", path+".key_file"
	text, x := c.certificate(certPath, t.CertFile)
	if x == nil {
		return
	}
	validity := &x509.Certificate{NotBefore: x.NotBefore, NotAfter: x.NotAfter}
	if key := c.readPEM(keyPath, t.KeyFile); key != nil {
		if _, err := tls.X509KeyPair(text, key); err != nil {
			c.fail(keyPath, fmt.Sprintf("%s is not the private key of the certificate in %s", t.KeyFile, t.CertFile), "use the certificate's private key, in PEM format")
		} else if series, err := certseries.Parse(text, key); err != nil {
			c.failWith(certPath, err, "get the file again")
		} else {
			validity.NotAfter = series.Last().NotAfter
		}
	}
	report := c.fail
	if c.serving {
		report = c.warn
	}
	c.valid(certPath, t.CertFile, validity, c.installation().Listener(c.memberName(), x.Subject.CommonName), report)
}

// readPEM returns the text of a PEM file. It returns nil if the setting is empty or the file cannot
// be read, and reports the latter once.
func (c *checker) readPEM(path, file string) []byte {
	return checkContent(c, path, file, userfile.ReadPEM, "use a file in PEM format")
}

// certificate returns a file's contents and first certificate. On failure it returns nil and
// reports the problem, unless the file was already reported as unreadable.
func (c *checker) certificate(path, file string) (text []byte, x *x509.Certificate) {
	if text = c.readPEM(path, file); text == nil {
		return nil, nil
	}
	block, rest := pem.Decode(text)
	for block != nil && block.Type != "CERTIFICATE" { // the file may also contain the key
		block, rest = pem.Decode(rest)
	}
	err := errors.New("no PEM block of type CERTIFICATE")
	if block != nil {
		if x, err = x509.ParseCertificate(block.Bytes); err == nil {
			return text, x
		}
	}
	c.fail(path, fmt.Sprintf("%s contains no certificate: %s", file, reason(err)), "use a file that begins with -----BEGIN CERTIFICATE-----")
	return nil, nil
}

// expiryWarning is how long before expiry a warning is issued. Two weeks leave time to renew the
// certificate even if the person who holds the fleet's key is on holiday.
const expiryWarning = 14 * 24 * time.Hour

// valid reports whether the validity period of x allows its use, and calls report if not. For a daemon, expiry is only a
// warning, because refusing to start would affect more clients than an expired certificate does.
func (c *checker) valid(path, file string, x *x509.Certificate, renew string, report func(path, what, remedy string)) bool {
	const form = "2006-01-02 15:04 MST"
	from, until := x.NotBefore.UTC().Format(form), x.NotAfter.UTC().Format(form)
	switch {
	case c.now.After(x.NotAfter):
		if c.serving {
			report = c.warn
		}
		report(path, fmt.Sprintf("the certificate in %s expired on %s", file, until), renew)
		return c.serving
	case c.now.Before(x.NotBefore):
		report(path, fmt.Sprintf("the certificate in %s is not valid before %s", file, from), fmt.Sprintf("wait until then, or correct this machine's clock, which reads %s", c.now.UTC().Format(form)))
		return false
	case x.NotAfter.Sub(c.now) < expiryWarning:
		c.warn(path, fmt.Sprintf("the certificate in %s expires on %s", file, until), renew)
	}
	return true
}

// keys checks the API keys file and the pepper, the secret with which the keys are hashed.
func (c *checker) keys(a Auth) {
	const path = "agent.auth.keys_file"
	if a.Mode != "keys" {
		return
	}
	pepper := checkContent(c, "agent.auth.pepper_file", a.PepperFile, ReadPepper, "restore the file, or create a new one with rhumb keygen pepper")
	if !c.readable(path, a.KeysFile) {
		return
	}
	keys, err := keysfile.Load(a.KeysFile)
	var problems strict.Problems
	switch {
	case errors.As(err, &problems):
		for _, p := range problems {
			c.doc.Report(p)
		}
		return
	case err != nil:
		c.failWith(path, err, "use a file written by rhumb keygen key --keys")
		return
	case len(keys) == 0 && len(a.Issuers) == 0:
		c.warn(path, fmt.Sprintf("%s has no keys, so the gateway rejects all clients", a.KeysFile),
			"add one with rhumb keygen key ID --keys "+a.KeysFile+", unless rhumb keys create has given the fleet some")
	}
	c.providersOfKeys(path, keys)
	if pepper == nil {
		return
	}
	if _, err := keyring.New(pepper, keys); err != nil {
		c.fail(path, fmt.Sprintf("%s: %v", a.KeysFile, err), "remove the excess keys")
	}
}

// reason returns the message of an error from package fleet without its context prefixes.
func reason(err error) string {
	text := err.Error()
	for _, prefix := range []string{"read fleet certificates: ", "read identity: ", fleet.ErrRefused.Error() + ": "} {
		text = strings.TrimPrefix(text, prefix)
	}
	return text
}
