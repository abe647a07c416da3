package config

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/mail"
	"net/netip"
	"net/url"
	"reflect"
	"slices"
	"strings"

	"golang.org/x/net/idna"

	"github.com/rhumb-lb/rhumb/cmd/internal/daemon/autotls"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

// acme checks the automatic certificate of the listener whose section is at parent.
func (c *checker) acme(parent string, a *ACME, files TLS) {
	at := parent + ".acme"
	if reflect.ValueOf(*a).IsZero() {
		return
	}
	if u, err := url.Parse(a.Directory); err != nil || u.Scheme != "https" || u.Host == "" {
		c.fail(at+".directory", fmt.Sprintf("%q is not an https URL", a.Directory), "write the URL of the authority's ACME directory; see docs/certificates.md")
	}
	if parsed, err := mail.ParseAddress(a.Email); a.Email != "" && (err != nil || parsed.Address != a.Email) {
		c.fail(at+".email", fmt.Sprintf("%q is not an email address", a.Email), "write it like ops@example.com")
	}
	if a.StateFile == "" && !c.cfg.loaded.standalone {
		c.fail(at+".state_file", "is missing", "name a file on persistent storage, because authorities limit how often they issue a certificate")
	}
	c.outputFile(at+".state_file", &a.StateFile)
	if (a.EABKeyID == "") != (a.EABKeyFile == "") {
		c.fail(at, "has only one of eab_key_id and eab_key_file", "set both to what the authority gave you")
	}
	c.file(at+".eab_key_file", &a.EABKeyFile, optional)
	checkContent(c, at+".eab_key_file", a.EABKeyFile, autotls.ReadEABKey, "write the authority's HMAC key as the file's only line")
	if files.CertFile != "" {
		c.fail(at, "cannot be combined with "+parent+".tls", "remove one of them")
	}
	switch {
	case c.cfg.loaded.standalone:
		c.acmeHosts(at+".hosts", a.Hosts)
	case len(a.Hosts) > 0:
		c.fail(at+".hosts", "is only for a gateway outside a fleet", "remove it; a fleet's certificates have the names of its zone and endpoints")
	case c.cfg.Director == nil && c.cfg.Zone.Name == "":
		c.fail(at, "needs zone.name and a fleet whose directors serve that zone", "set zone.name and join a fleet, or use "+parent+".tls with your own certificate")
	}
}

// acmeHosts checks the names of a lone gateway's certificate, and writes them as an authority does.
func (c *checker) acmeHosts(at string, hosts []string) {
	if len(hosts) == 0 {
		c.fail(at, "is missing", "list the host names under which clients reach the gateway, like [llm.example.com]")
	}
	for i, host := range hosts {
		name, err := idna.Lookup.ToASCII(strings.TrimSuffix(host, "."))
		_, notIP := netip.ParseAddr(name)
		switch path := fmt.Sprintf("%s[%d]", at, i); {
		case err != nil, notIP == nil, slices.Contains(strings.Split(name, "."), ""):
			c.fail(path, fmt.Sprintf("%q is not a host name", host), "write one like llm.example.com, without a wildcard, scheme or port")
		case slices.Contains(hosts[:i], name):
			c.fail(path, fmt.Sprintf("%q is listed twice", host), "keep one of the two")
		}
		hosts[i] = name
	}
}

// listenerTLS is like serverTLS for a listener that can use ACME. With ACME, the caller must add the certificate.
func listenerTLS(path string, files TLS, a ACME) (*tls.Config, error) {
	if a.Directory != "" {
		return &tls.Config{MinVersion: tls.VersionTLS12}, nil
	}
	return serverTLS(path, files)
}

// GatewayHosts returns the configured names under which clients reach the agent by HTTPS: those of its endpoints and
// of zone.names. It omits names that are bound to other geographies than the given ones, which are the region's.
func (c *Config) GatewayHosts(geographies ...string) (hosts []string) {
	for _, configured := range c.Agent.Endpoints {
		e, err := core.ParseEndpoint(configured.URL)
		if _, notIP := netip.ParseAddr(e.Host); err == nil && notIP != nil && e.Scheme == "https" {
			hosts = append(hosts, strings.ToLower(strings.TrimSuffix(e.Host, ".")))
		}
	}
	for _, n := range c.Zone.Names {
		if n.Name != "@" && core.InAnyOf(n.Geographies).Allows("", geographies) {
			hosts = append(hosts, n.Name+"."+c.Zone.Name)
		}
	}
	return hosts
}

// GatewayTrust returns the TLS configuration for connections to gateways and to the ACME authority. It returns nil if
// only the system's CAs are trusted.
func (c *Config) GatewayTrust() (*tls.Config, error) {
	if c.Fleet.GatewayCAFile == "" {
		return nil, nil //nolint:nilnil // nil means the default
	}
	return TrustAlso(c.Fleet.GatewayCAFile)
}

// TrustAlso returns a TLS configuration that trusts the CAs in a file besides the system's.
func TrustAlso(file string) (*tls.Config, error) {
	text, err := userfile.ReadPEM(file)
	if err != nil {
		return nil, err
	}
	roots, err := x509.SystemCertPool()
	if err != nil { // a minimal image may have none
		roots = x509.NewCertPool()
	}
	if !roots.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("%s contains no PEM certificate", file)
	}
	return &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}, nil
}
